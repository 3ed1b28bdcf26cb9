# shellcheck shell=bash
# Functions that create faults on a test host, and that carry out the manual steps of cures.
[ "$(systemd-detect-virt --container)" = systemd-nspawn ] && [ -e /srv/faults.sh ] || exit 1

data=/var/lib/etcd/data settings=/etc/default/etcd drop_in=/etc/systemd/system/etcd.service.d/z.conf
name=m$(hostname | tr -d h)
address=$(ip -4 -o address show eth0 | awk '{ sub("/.*", "", $4); print $4; exit }')

address_of() { echo "${address%.*}.1$1"; }
# on N SCRIPT: runs the script on host N.
on() { ssh -n -i /srv/id "$(address_of "$1")" "set -e; . /srv/faults.sh; $2"; }
# on_all SCRIPT: runs it on the hosts before this one, then here.
on_all() { for n in $(seq "${name#m}"); do on "$n" "$1"; done; }

retry() {
  for _ in $(seq 600); do
    ! "$@" || return 0
    sleep 0.2
  done
  return 1
}
# at N ARGUMENT...: runs etcdctl against member N until it succeeds.
at() { retry etcdctl --endpoints "$(address_of "$1"):2379" "${@:2}" >/dev/null; }
id_of() { etcdctl --endpoints "$(address_of 1):2379" member list | grep ", m$1," | cut -d, -f1; }
serves() { retry etcdctl put probe 1 >/dev/null; }
# etcd adds no member during the first seconds of its connections to the others.
accepts_members() {
  at 1 member add probe --learner --peer-urls=http://127.0.0.1:9
  at 1 member remove "$(etcdctl --endpoints "$(address_of 1):2379" member list | grep unstarted | cut -d, -f1)"
}
# etcd counts the pages that a compaction has freed only after later writes.
has_freed_pages() {
  serves
  [ "$(etcdctl endpoint status -w json | grep -oP 'dbSizeInUse":\K[0-9]+')" -lt 10000000 ]
}

stop() { systemctl stop etcd; }
start() { systemctl reset-failed etcd; systemctl restart --no-block etcd; }
restart() { stop; start; }
wipe() { stop; rm -rf "$data/member"; }

# set_variable NAME VALUE, unset_variable NAME: without the prefix ETCD_.
unset_variable() { sed -i "/^ETCD_$1=/d" "$settings"; }
set_variable() { unset_variable "$1"; echo "ETCD_$1=$2" >>"$settings"; }
# set_unit LINE...: replaces the earlier lines.
set_unit() { mkdir -p "${drop_in%/*}"; printf '%s\n' '[Service]' "$@" >"$drop_in"; systemctl daemon-reload; }
install_etcd() { set_unit ExecStart= "ExecStart=/opt/etcd-$1/etcd ${2:-}"; }

use_certificate() { cp -n /etc/etcd/pki/server.pem /srv/good.pem; cp "/srv/$1.pem" /etc/etcd/pki/server.pem; }

# Gives the member an address that its host does not have, so the real one is its new address.
move_away() {
  local old=${address%.*}.99
  at 1 member update "$(id_of "${name#m}")" --peer-urls "http://$old:2380"
  stop
  sed -i "s#/$address:#/$old:#g" "$settings"
}

# Stops all three members, and gives their data a member list with addresses that their hosts do
# not have, so the real ones are their new addresses.
list_old_addresses() {
  local old=http://${address%.*}.9
  on_all 'etcdctl snapshot save /srv/s.db'
  on_all "restore_with_defaults --name \$name --initial-advertise-peer-urls $old\${name#m}:2380 \
    --initial-cluster m1=${old}1:2380,m2=${old}2:2380,m3=${old}3:2380"
}

fails() { retry sh -c 'systemctl show -p Result etcd | grep -q exit-code'; }

# move_to_disk DIR: moves its contents to a disk that is in /etc/fstab, but not mounted. Sets $disk.
move_to_disk() {
  stop
  disk=$(mktemp -u /srv/disk.XXXXXX)
  mv "$1" "$disk"
  mkdir "$1"
  echo "$disk $1 none bind,nofail 0 0" >>/etc/fstab
}
# Defines the mount of $data in a mount unit instead.
use_mount_unit() {
  sed -i '$d' /etc/fstab
  printf '%s\n' '[Mount]' "What=$disk" "Where=$data" Options=bind '[Install]' WantedBy=multi-user.target \
    >/etc/systemd/system/var-lib-etcd-data.mount
  systemctl enable var-lib-etcd-data.mount
}
# Lets a service that etcd requires mount $data instead.
use_mount_service() {
  sed -i '$d' /etc/fstab
  printf '%s\n' '[Service]' Type=oneshot RemainAfterExit=yes "ExecStart=mount --bind $disk $data" \
    >/etc/systemd/system/disk.service
  set_unit '[Unit]' Requires=disk.service After=disk.service
}
# fix_changes_nothing DIR: checks that root still owns it after doctor's fixes.
fix_changes_nothing() {
  lifeboat doctor --fix --yes | grep 'no safe fix applies'
  [ "$(stat -c %U "$1")" = root ]
}

# Restores /srv/s.db with etcd's default name and IDs, unless flags for etcdutl set others.
restore_with_defaults() {
  stop
  rm -r "$data"
  /opt/etcd-3.7/etcdutl snapshot restore /srv/s.db --data-dir "$data" "$@"
  chown -R etcd:etcd "$data"
}

# put_large COUNT: overwrites one key with 500 kB, until that fails.
put_large() {
  for _ in $(seq "$1"); do
    head -c 500000 /dev/zero | tr '\0' x | etcdctl put filler >/dev/null || return 0
  done
}
database_size() { etcdctl endpoint status -w json | grep -oP '"dbSize":\K[0-9]+'; }
set_quota() { on_all "set_variable QUOTA_BACKEND_BYTES $1; restart"; serves; }

# write_manifest VOLUMES: a static pod with the unit's settings. Sets $flags.
write_manifest() {
  flags=$(sed -E 's/^ETCD_([^=]*)="?([^"]*)"?/--\L\1\E=\2/; s/_/-/g' "$settings")
  mkdir -p /etc/kubernetes/manifests "$data"
  cat >/etc/kubernetes/manifests/etcd.yaml <<EOF
kind: Pod
metadata: {name: etcd, namespace: kube-system}
spec:
  containers:
  - name: etcd
    command: [etcd, $(sed 's/.*/"&",/' <<<"$flags" | tr '\n' ' ')]
    volumeMounts: [${1:+{mountPath: $data, name: data\}}]
  volumes: [${1:+{name: data, hostPath: {path: $data\}\}}]
EOF
}

# run_pod VOLUMES: a stand-in for the kubelet. Unless the manifest mounts the data directory, etcd
# gets an empty one that ends with it.
run_pod() {
  write_manifest "$1"
  systemctl stop pod 2>/dev/null || true
  # shellcheck disable=SC2086 # one flag on each line
  systemd-run --collect --unit=pod --property="TemporaryFileSystem=$([ -n "$1" ] || echo "$data")" \
    /opt/etcd-3.7/etcd $flags
  serves
}

# Moves the member into a pod without a volume, with its keys.
move_to_pod() {
  etcdctl get '' --prefix -w json >/srv/keys.json
  systemctl mask --now etcd
  rm -r "$data" /etc/systemd/system/etcd.service.d
  run_pod ''
  grep -oE '"key":"[^}]*' /srv/keys.json | sed -E 's/,"lease":[0-9]+//' | while read -r pair; do
    curl -fsS -o /dev/null -d "{$pair}" http://127.0.0.1:2379/v3/kv/put
  done
}

# set_api_server URLS: writes only its manifest.
set_api_server() {
  mkdir -p /etc/kubernetes/manifests
  printf '%s\n' 'kind: Pod' 'spec:' '  containers:' '  - name: kube-apiserver' '    command:' '    - kube-apiserver' \
    "    - --etcd-servers=$1" >/etc/kubernetes/manifests/kube-apiserver.yaml
}

# Takes a backup with /srv/config.yaml, and then starts etcd in an empty directory.
change_data_dir() {
  cat >/srv/config.yaml <<CONFIG
repositories: [{name: r, url: /repo}]
clusters:
- {name: c, endpoints: ['127.0.0.1:2379'], repositories: [r], schedule: '0 * * * *', history: {fill-from: $data}}
CONFIG
  lifeboat backup --config /srv/config.yaml
  stop
  set_variable DATA_DIR /var/lib/etcd/new
  start
  serves
}
