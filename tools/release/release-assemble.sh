#!/usr/bin/env bash
# Assembles and signs a release from the files that tools/release.sh built for each architecture:
#   tools/release/release-assemble.sh [--only ARCH] TAG KEY FROM TO
# KEY is a private SSH key, and TO must not exist. --only accepts a single architecture, for a local build.
# IMAGE_REPOSITORY, if set, becomes the chart's default image. docs/install.md lists the resulting files.
set -euo pipefail
shopt -s inherit_errexit
umask 022
export LC_ALL=C
root=$(realpath "$(dirname "$0")/../..")

die() { echo "assemble: $*" >&2; exit 1; }
usage() { sed -n '2,/^set /s/^# \?//p' "$0" >&2; exit 2; }

architectures=(amd64 arm64)
if [ "${1:-}" = --only ] && [ $# = 6 ]; then architectures=("$2"); shift 2; fi
[ $# = 4 ] || usage
key=$2 from=$3 to=$4
version=$("$root/tools/version.sh" "$1")
[ ! -e "$to" ] || die "$to already exists; remove it or choose another directory"
public_key=$(ssh-keygen -y -f "$key") ||
  die "cannot read the signing key; pass the path of a private SSH key (see Releasing in CONTRIBUTING.md)"
[[ ${IMAGE_REPOSITORY:-} =~ ^([a-z0-9.-]+(:[0-9]+)?(/[a-z0-9._-]+)+)?$ ]] ||
  die "IMAGE_REPOSITORY must be REGISTRY/NAME in lower case, without a scheme or tag"

# Next to TO, which appears only when it is complete.
work=$(mktemp -d "${to%/}.XXXXXX")
trap 'rm -rf "$work"' EXIT
release=$work/release
mkdir "$release"

images=()
for arch in "${architectures[@]}"; do
  case $arch in
    amd64) machine=x86_64 ;;
    arm64) machine=aarch64 ;;
    *) die "unknown architecture ${arch@Q}; use amd64 or arm64" ;;
  esac
  binary=lifeboat-$version-linux-$arch
  for name in "$binary"{,.cdx.json,.licences.txt} "lifeboat_$version-1_$arch.deb" \
    "lifeboat-$version-1.$machine.rpm" "lifeboat-$version-image-$arch.tar"; do
    [ -f "$from/$name" ] || die "$from/$name not found; run tools/release.sh for $arch"
    cp "$from/$name" "$release/"
    (cd "$release" && sha256sum --check --quiet) <"$from/$name.sha256" ||
      die "$from/$name does not match its .sha256 file; copy or build it again"
  done
  # The SBOM is written after the packages, so it also shows which binary they contain.
  grep -q "$(cut -c-64 "$from/$binary.sha256")" "$release/$binary.cdx.json" ||
    die "the packages and the SBOM in $from are from another build than $binary; run tools/release.sh for $arch"
  grep -q 'GNU LESSER GENERAL PUBLIC LICENSE' "$release/$binary.licences.txt" ||
    die "$from/$binary.licences.txt lacks the licence of glibc; run tools/release.sh on Debian or Ubuntu"
  images+=("$release/lifeboat-$version-image-$arch.tar")
done

"$root/tools/release/image-index.py" "$release/lifeboat-$version-image.oci.tar" "$version" "${images[@]}"

cp -R --no-preserve=mode "$root/charts/lifeboat" "$work/"
[ -z "${IMAGE_REPOSITORY:-}" ] ||
  sed -i "/^  # A \.invalid name/d; s|^  repository: lifeboat\.invalid/.*|  repository: $IMAGE_REPOSITORY|" "$work/lifeboat/values.yaml"
tar -C "$work" --sort=name --owner=0 --group=0 --exclude-ignore=.helmignore -czf "$release/lifeboat-$version-chart.tgz" lifeboat

(cd "$release" && sha256sum lifeboat* >SHA256SUMS)
ssh-keygen -q -Y sign -n file -f "$key" "$release/SHA256SUMS"
echo "lifeboat $(cut -d' ' -f1,2 <<<"$public_key")" >"$release/allowed_signers"
mv -T "$release" "$to"
