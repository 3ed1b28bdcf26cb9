#!/usr/bin/env bash
# Runs one script as root on a new Debian 12 host with systemd, Docker, Compose and Podman:
#   tools/containers/host.sh BINARY SCRIPT
# The script has the functions of lib.sh. The host has no etcd of its own and no route to other
# machines, and is removed at the end.
set -euo pipefail
shopt -s inherit_errexit
here=$(realpath "$(dirname "$0")")
binary=$(realpath -e "$1") script=$(realpath -e "$2")
# shellcheck source=tools/kube/node.sh
. "$here/../kube/node.sh"
# `apart` runs this script again, as the first process of new namespaces.
[[ $$ = 1 && -n ${NODE:-} ]] || apart "$@"

disk=$NODE/disk
mount -t tmpfs -o mode=755 run /run
ip link set lo up
echo 0 >/proc/sys/net/ipv4/icmp_ratemask # in this namespace, so that failing DNS queries do not time out
mount -t overlay -o "lowerdir=$LIFEBOAT_ENGINES:$LIFEBOAT_HOSTS,upperdir=$NODE/upper,workdir=$NODE/work" node "$disk"
# Only the tutorial installs Debian's etcd again.
mkdir "$disk/test"
(cd "$disk" && tar --create --numeric-owner --remove-files --file test/etcd-packages.tar \
  usr/bin/etcd* usr/lib/systemd/system/etcd.service {etc/default,etc/init.d,var/lib}/etcd)
echo "$node_name" >"$disk/etc/hostname"
echo "127.0.0.1 localhost $node_name" >"$disk/etc/hosts"
# This script's address, which rejects queries. Docker would otherwise default to public servers.
echo 'nameserver 10.200.0.1' >"$disk/etc/resolv.conf"
chroot "$disk" groupadd --system docker
chroot "$disk" systemctl disable --quiet ssh
cp -R "$here/." "$here/../../docs/getting-started.md" "$disk/test"
cp "$script" "$disk/test/script"
install "$binary" "$disk/usr/local/bin/lifeboat"

# The engines' overlays cannot be stored on an overlay.
mkdir "$NODE"/{docker,podman}
boot_node --bind="$NODE/docker:/var/lib/docker" --bind="$NODE/podman:/var/lib/containers" \
  --bind-ro="$LIFEBOAT_ETCD_3_5:/test/programs"
until find_init && inside systemctl is-active --quiet multi-user.target 2>/dev/null; do
  [ "$SECONDS" -lt 240 ] || { tail "$NODE/console"; echo 'containers: the host did not boot'; exit 1; } >&2
  sleep 0.2
done
inside VERBOSE="${VERBOSE:-}" timeout --foreground 1200 \
  bash -c '. /test/lib.sh; . /test/script; say passed' "$(basename "$script" .sh)"
