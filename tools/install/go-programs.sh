#!/usr/bin/env bash
# Builds programs from published Go modules:
#   tools/install/go-programs.sh FILE.mod FOLDER     e.g. tools/install/go-programs.sh tools/install/go/etcd-3.7.mod cache/etcd-3.7
# FILE.mod is a go.mod: its `tool` lines say which programs, its `require` lines which versions, and its `toolchain` line
# which Go builds them. That is enough to have the same build each time, and Go checks the digests of what it fetches.
# Its comments `// -X NAME=VALUE` set variables, as the linker does. Needs Go 1.21 or later.
set -euo pipefail
[ $# = 2 ] || { echo "usage: tools/install/go-programs.sh FILE.mod FOLDER" >&2; exit 2; }
mkdir -p "$2"
module=$(realpath "$1") folder=$(realpath "$2")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

export GOTOOLCHAIN=auto GOFLAGS=-mod=mod CGO_ENABLED=0

cp "$module" "$work/go.mod"
cd "$work"
# The linker drops the debug information, so the compiler need not produce it; and it spends less
# time on garbage collection with a larger heap.
GOGC=400 GOMEMLIMIT=3GiB go build -trimpath -gcflags=all=-dwarf=false \
  -ldflags="-s -w $(sed -n 's|^// -X|-X|p' go.mod | paste -sd' ')" -o "$folder/" tool
