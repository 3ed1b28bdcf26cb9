# shellcheck shell=bash
# A real host as kubeadm makes it: Debian with systemd, sshd, containerd and kubelet, a Kubernetes control plane with etcd 3.7,
# and pods of other kinds beside it. tools/kube/lib.sh sources this; tools/containers/host.sh boots its own disk with it.
#
#   apart WORDS...           runs the script once more, among processes and in a network of its own; the rest is for that one
#   begin_node               a fresh node, in whose cluster nothing is yet; KUBECONFIG names it
#   cut_power, power_on      all its processes end at once; it boots, with the disk as it was
#   move_node NAME ADDRESS   gives a node without power another host name and address
#   inside COMMAND...        in the node, as root
#   make_image NAMES PROGRAM...    an image in the node, with a shell and these programs; several names are joined by commas
#
#   10.200.0.1  the script, S3, the cluster's DNS  ══ node0 ═ eth0 ══  10.200.0.2  the node; 10.244.0.0/24 its pods
#
# There is no way from here to anywhere else. $NODE is the node's folder, which it has under the same name, so that pods can mount what
# scripts write; $NODE/disk are its files. The folder goes when the script has ended, however that comes about.
#
# Needs root, and what tools/install.sh kube brings: LIFEBOAT_HOSTS, _KUBE_ASSETS, _CONTAINERD, _ETCD_3_7, _HELM. A node takes
# 1 GB of memory and as much of the disk. cgroup v2 is supported but untested.

programs=localhost/programs:node # an image with a shell, etcd 3.7 and etcdctl
node_name=node1 node_address=10.200.0.2

apart() {
  local runs=${XDG_CACHE_HOME:-$HOME/.cache}/lifeboat/kube-node old code=0 inner
  [ "$(id -u)" = 0 ] || { echo 'only root can start a node' >&2; exit 1; }
  for old in "$runs"/run.*; do
    # Left by a script that was killed.
    [ ! -d "$old" ] || [ -d "/proc/${old##*.}" ] || remove_node "$old"
  done
  export NODE=$runs/run.$$
  mkdir -p "$NODE"/{upper,work,disk,containerd,kubelet}
  own_groups >"$NODE/groups"
  # With the first of its processes all end, and mounts and network with them.
  setpriv --pdeathsig KILL unshare --net --mount --ipc --pid --fork --kill-child --mount-proc "$BASH" "$0" "$@" </dev/null &
  inner=$!
  trap 'kill -KILL "$inner"' INT TERM
  while [ -d "/proc/$inner" ]; do wait "$inner" || code=$?; done
  remove_node "$NODE"
  exit "$code"
}

# Prints the cgroups of the node, one for each hierarchy. With cgroup v1 they are below those of this
# shell. With v2 the group is directly below the root, because no other group can both contain
# processes and delegate the controllers that kubelet needs.
own_groups() {
  local controllers path mount
  if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    echo '+cpu +cpuset +memory +pids' >/sys/fs/cgroup/cgroup.subtree_control || {
      echo "cannot enable the cgroup controllers for kubelet; in a container, use the host's cgroup namespace" >&2
      return 1
    }
    echo "/sys/fs/cgroup/lifeboat-kube.$$"
    return
  fi
  while IFS=: read -r _ controllers path; do
    if [ -z "$controllers" ]; then
      mount=$(awk '$3 == "cgroup2" {print $2; exit}' /proc/mounts)
    else
      mount=$(awk -v of=",$controllers," '$3 == "cgroup" && index("," $4 ",", of) {print $2; exit}' /proc/mounts)
    fi
    [ -z "$mount" ] || echo "$mount${path%/}/lifeboat-kube.$$"
  done </proc/self/cgroup
}

remove_node() {
  local group
  while read -r group; do
    # Its last processes may be about to end.
    for _ in {1..100}; do
      remove_groups_in "$group"
      ! rmdir "$group" 2>/dev/null && [ -d "$group" ] || break
      sleep 0.1
    done
  done <"$1/groups"
  rm -rf "$1"
}
remove_groups_in() { [ ! -d "$1" ] || find "$1" -mindepth 1 -depth -type d -exec rmdir {} + 2>/dev/null || true; }

begin_node() {
  local disk=$NODE/disk images
  mount -t tmpfs -o mode=755 run /run # names of networks and machines, of which others have the same
  ip link set lo up
  mount -t overlay -o "lowerdir=$LIFEBOAT_HOSTS,upperdir=$NODE/upper,workdir=$NODE/work" node "$disk"
  cp -R tools/kube/node/. "$disk"
  echo "kubernetesVersion: $("$LIFEBOAT_KUBE_ASSETS/kubeadm" version -o short)" >>"$disk/etc/kubeadm.yaml"
  echo node1 >"$disk/etc/hostname"
  echo '127.0.0.1 localhost node1' >"$disk/etc/hosts"
  echo 'nameserver 10.200.0.1' >"$disk/etc/resolv.conf"
  ssh-keygen -q -t ed25519 -N '' -f "$disk/etc/ssh/ssh_host_ed25519_key"
  chroot "$disk" systemctl enable --quiet containerd kubelet kube-proxy
  power_on

  # All programs of the control plane are in one image, which has the names of all that kubeadm wants, and is that of empty pods, too.
  images=$(inside kubeadm config images list --config /etc/kubeadm.yaml 2>"$NODE/kubeadm.log" | grep -v '/coredns')
  make_image "$(paste -sd, <<<"$images"),$programs" "$LIFEBOAT_KUBE_ASSETS"/kube-{apiserver,controller-manager,scheduler} \
    "$LIFEBOAT_ETCD_3_7"/etcd{,ctl}
  # Its addons are DNS, for which there is tools/kube/dns.py, and kube-proxy, which is a unit.
  inside kubeadm init --config /etc/kubeadm.yaml --ignore-preflight-errors all --skip-phases addon >>"$NODE/kubeadm.log" 2>&1 ||
    { tail -n 40 "$NODE/kubeadm.log" >&2; return 1; }
  KUBECONFIG=$disk/etc/kubernetes/admin.conf
  export KUBECONFIG
  PYTHONPATH=$LIFEBOAT_HELM python3 tools/kube/dns.py "$KUBECONFIG" 10.200.0.1 >"$NODE/dns.log" 2>&1 &
  until_true 120 'the node is ready' kubectl wait node/node1 --for condition=Ready --timeout=1s
}

power_on() {
  # Neither containers nor kubelet can live on an overlay.
  boot_node --bind="$NODE/containerd:/var/lib/containerd" --bind="$NODE/kubelet:/var/lib/kubelet" --bind=/dev/kmsg \
    --bind="$NODE:$NODE:norbind" --bind-ro="$LIFEBOAT_KUBE_ASSETS:/usr/local/bin" --bind-ro="$LIFEBOAT_CONTAINERD:/usr/local/sbin"
  runs() { find_init && inside ctr version && inside systemctl is-active ssh; }
  until_true 60 'the node has booted' runs || { tail "$NODE/console" >&2; return 1; }
}

# boot_node NSPAWN-OPTION...: boots $NODE/disk in the background. `inside` works once find_init has succeeded.
boot_node() {
  local group setting libraries=$LIFEBOAT_HOSTS/usr/lib/x86_64-linux-gnu
  ip netns add node
  ip link add node0 type veth peer name eth0 netns node
  ip address add 10.200.0.1/24 dev node0
  ip link set node0 up
  ip route add 10.244.0.0/24 via "$node_address"
  ip -n node link set lo up
  ip -n node address add "$node_address/24" dev eth0
  ip -n node link set eth0 up
  ip -n node route add default via 10.200.0.1
  for setting in ipv4/ip_forward bridge/bridge-nf-call-iptables; do
    nsenter --net=/run/netns/node sh -c "echo 1 >/proc/sys/net/$setting"
  done
  while read -r group; do
    remove_groups_in "$group" # from before the power was cut
    rmdir "$group" 2>/dev/null || true # v2 admits no process while it delegates controllers
    mkdir -p "$group"
    for setting in cpuset.cpus cpuset.mems; do
      [ ! -e "${group%/*}/$setting" ] || cat "${group%/*}/$setting" >"$group/$setting"
    done
  done <"$NODE/groups"
  (
    while read -r group; do echo "$BASHPID" >"$group/cgroup.procs"; done <"$NODE/groups"
    export SYSTEMD_NSPAWN_API_VFS_WRITABLE=network
    # With the libraries of the tree.
    exec "$libraries/ld-linux-x86-64.so.2" --library-path "$libraries:$libraries/systemd" "$LIFEBOAT_HOSTS/usr/bin/systemd-nspawn" \
      --boot --register=no --keep-unit --console=pipe --resolv-conf=off --timezone=off --link-journal=no --quiet \
      --capability=all --system-call-filter='@keyring bpf' --directory="$NODE/disk" --machine="$node_name" --network-namespace-path=/run/netns/node \
      "$@"
  ) </dev/null >>"$NODE/console" 2>&1 &
  nspawn=$!
}
find_init() { pgrep --parent "$nspawn" --exact systemd >"$NODE/init"; }

# With its first process the kernel ends all others.
cut_power() {
  local init
  init=$(cat "$NODE/init")
  kill -KILL "$init"
  is_off() { [ ! -d "/proc/$init" ]; }
  until_true 20 'the power is cut' is_off
  ip link delete node0
  ip netns delete node
}

move_node() {
  node_name=$1 node_address=$2
  echo "$1" >"$NODE/disk/etc/hostname"
  echo "127.0.0.1 localhost $1" >"$NODE/disk/etc/hosts"
}

inside() {
  nsenter --target "$(cat "$NODE/init")" --all --wdns=/ env -i HOME=/root PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin "$@"
}

make_image() {
  local archive
  archive=$(mktemp "$NODE/image.XXXXXX")
  tools/release/image.py "$archive" "$1" "$LIFEBOAT_HOSTS/usr/bin/busybox" "${@:2}"
  load_image "$archive"
}
load_image() {
  inside ctr --namespace k8s.io images import "$1" >"$1.log" 2>&1 || { tail "$1.log" >&2; return 1; }
  rm "$1" "$1.log"
}
