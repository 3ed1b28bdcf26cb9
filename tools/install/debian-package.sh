#!/usr/bin/env bash
# Unpacks packages of a Debian release into a directory, without adding the release to apt's sources:
#   debian-package.sh MIRROR SUITE DIRECTORY PACKAGE...
# Each package is checked against the digest in the suite's index; the index itself is not verified.
set -euo pipefail
mirror=$1 suite=$2 directory=$3
arch=$(dpkg --print-architecture)
work=$(mktemp -d); trap 'rm -rf "$work"' EXIT
curl -fsSL --retry 5 -o "$work/index.xz" "${mirror}dists/$suite/main/binary-$arch/Packages.xz"
xz -d "$work/index.xz"
field() { sed -n "s/^$1: //p" "$work/entry"; }
for package in "${@:4}"; do
  awk -v RS= -v want="Package: $package"$'\n' 'index($0, want) == 1 { print; exit }' "$work/index" >"$work/entry"
  [ -s "$work/entry" ] || { echo "Debian $suite has no package $package for $arch" >&2; exit 1; }
  curl -fsSL --retry 5 -o "$work/package.deb" "$mirror$(field Filename)"
  echo "$(field SHA256)  $work/package.deb" | sha256sum -c --quiet
  dpkg -x "$work/package.deb" "$directory"
done
