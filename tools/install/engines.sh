#!/usr/bin/env bash
# Unpacks Docker, Compose and Podman as an overlay layer for the tree of hosts.sh, which has runc,
# iptables and the CNI plugins:
#   tools/install/engines.sh MIRROR DIRECTORY
set -euo pipefail
mirror=$1 layer=$2
unpack() { timeout 600 "$(dirname "$0")/debian-package.sh" "$mirror" "$1" "$layer" "${@:2}"; }

echo 'install: unpacking Docker, Compose and Podman into the cache' >&2
unpack bookworm docker.io containerd tini \
  podman conmon golang-github-containers-{common,image} libgpgme11 libassuan0 libsubid4 libglib2.0-0
unpack trixie docker-compose # Debian 12 has only Compose v1

# These are symbolic links in the tree, which a directory in the layer would hide.
for directory in bin sbin lib; do
  [ -d "$layer/$directory" ] || continue
  cp -a "$layer/$directory" "$layer/usr"
  rm -r "${layer:?}/$directory"
done
