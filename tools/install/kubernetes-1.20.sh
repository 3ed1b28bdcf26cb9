#!/usr/bin/env bash
# The API server of Kubernetes 1.20, the oldest that the operator is for, and which takes some objects otherwise than today's:
#   tools/install/kubernetes-1.20.sh MIRROR DIRECTORY
# Built from Debian bookworm's source package with its Go, in about three minutes. `./test old` runs
# the operator's tests on it.
set -euo pipefail
shopt -s inherit_errexit
mirror=$1 directory=$2

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
"$(dirname "$0")/debian-package.sh" "$mirror" bookworm "$work" \
  golang-1.19-go golang-1.19-src golang-github-modern-go-reflect2-dev
curl -fsSL --retry 5 -o "$work/source.tar.gz" "${mirror}pool/main/k/kubernetes/kubernetes_1.20.5+really1.20.2.orig.tar.gz"
echo "b83c0780efb182d928dc63d46488a847f161f04e40a94b96bf5247dd671ecdfc  $work/source.tar.gz" | sha256sum --check --quiet

export GOROOT=$work/usr/lib/go-1.19 GOPATH=$work/go GOCACHE=$work/cache GO111MODULE=off CGO_ENABLED=0 GOFLAGS=
PATH=$GOROOT/bin:$PATH
source=$GOPATH/src/k8s.io/kubernetes
mkdir -p "$source"
tar xzf "$work/source.tar.gz" -C "$source" --strip-components=1
# The reflect2 in the tree corrupts memory when built by Go 1.18 or newer.
rm "$source"/vendor/github.com/modern-go/reflect2/*.{go,s}
cp "$work"/usr/share/gocode/src/github.com/modern-go/reflect2/*.{go,s} "$source/vendor/github.com/modern-go/reflect2/"
(
  cd "$source"
  # The one generated file that the package lacks.
  go build -o "$work/openapi-gen" ./vendor/k8s.io/kube-openapi/cmd/openapi-gen
  packages=$(
    grep -rl '+k8s:openapi-gen=' --include='*.go' staging/src/k8s.io pkg | sed 's|^staging/src/|vendor/|' |
      grep -vE '_test\.go$|code-generator/|sample-apiserver/|kube-openapi/' | xargs -n1 dirname | LC_ALL=C sort -u |
      sed 's|^|k8s.io/kubernetes/|' | paste -sd,
  )
  "$work/openapi-gen" --logtostderr -i "$packages" -p k8s.io/kubernetes/pkg/generated/openapi -O zz_generated.openapi \
    -h vendor/k8s.io/code-generator/hack/boilerplate.go.txt -r /dev/null
  # --version reads the first of these packages, and the /version endpoint the second.
  ldflags='-s -w'
  for version in k8s.io/kubernetes/vendor/k8s.io/{component-base,client-go/pkg}/version; do
    ldflags+=" -X $version.gitVersion=v1.20.2 -X $version.gitMajor=1 -X $version.gitMinor=20"
  done
  go build -tags providerless -trimpath -o "$directory/" -ldflags "$ldflags" ./cmd/kube-apiserver
) >&2
