#!/usr/bin/env bash
# Builds the CSI snapshot controller, the snapshotter and provisioner sidecars and the test driver
# (driver.go), and copies the snapshot CRDs next to them:
#   tools/install/csi/build.sh DIRECTORY
#
# These modules ask for slightly newer libraries than Kubernetes does, and Go would compile client-go
# and everything below it again. So they are copied without their requirements, and built with the
# libraries of go/kubernetes-1.37.mod, which are in the build cache already.
set -euo pipefail
[ $# = 1 ] || { echo "usage: $0 DIRECTORY" >&2; exit 2; }
here=$(dirname "$(realpath "$0")") directory=$(realpath "$1")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
export GOTOOLCHAIN=auto

csi=github.com/kubernetes-csi
modules=(
  "$csi/external-snapshotter/v8@v8.7.1"
  "$csi/external-snapshotter/client/v8@v8.7.0"
  "$csi/external-provisioner/v6@v6.4.1"
  "$csi/csi-lib-utils@v0.25.0"
  sigs.k8s.io/sig-storage-lib-external-provisioner/v13@v13.1.0
  sigs.k8s.io/controller-runtime@v0.25.2
  sigs.k8s.io/gateway-api@v1.6.2
  github.com/container-storage-interface/spec@v1.13.0
  github.com/miekg/dns@v1.1.73
  go.uber.org/automaxprocs@v1.6.0
  github.com/evanphx/json-patch@v5.9.11+incompatible
  github.com/evanphx/json-patch/v5@v5.9.11
)

# use PATH@VERSION SOURCE: takes that module from a copy of the directory SOURCE.
use() {
  local path=${1%@*} copy=$work/modules/${1//[\/@]/_}
  cp -R --no-preserve=mode "$2" "$copy"
  printf 'module %s\ngo 1.27.0\n' "$path" >"$copy/go.mod"
  go mod edit -require="$1" -replace="$path=$copy"
}

cp "$here/../go/kubernetes-1.37.mod" go.mod
CGO_ENABLED=0 go list -mod=mod -deps tool >/dev/null # records the versions that Kubernetes is built with
sed -i '/^tool (/,/^)/d' go.mod
mkdir modules
for module in "${modules[@]}"; do
  go mod download "$module"
  use "$module" "$(go env GOMODCACHE)/$module"
done
use lifeboat/csi-driver@v0.0.0 "$here"
go mod edit -tool="$csi"/external-snapshotter/v8/cmd/{snapshot-controller,csi-snapshotter} \
  -tool="$csi/external-provisioner/v6/cmd/csi-provisioner" -tool=lifeboat/csi-driver
"$here/../go-programs.sh" go.mod "$directory"
cat modules/*_client_v8_*/config/crd/snapshot.storage.k8s.io_*.yaml >"$directory/crds.yaml"
