#!/usr/bin/env bash
# Packs a static binary as administrators install it:
#   tools/release/package.sh BINARY FOLDER
# FOLDER gets a .deb, an .rpm and the archive of a container image, each with its digest beside it. They need dpkg-deb,
# rpmbuild and python3; one whose tool is missing is left out, and that is said. A binary of another architecture
# needs qemu-user, because it generates its own man pages and completions. All three include BINARY.licences.txt,
# which tools/release.sh writes.
set -euo pipefail
shopt -s inherit_errexit
umask 022

say() { echo "package: $*" >&2; }
[ $# = 2 ] || { say "usage: tools/release/package.sh BINARY FOLDER"; exit 2; }
mkdir -p "$2"
binary=$(realpath "$1") folder=$(realpath "$2")
cd "$(dirname "$0")/../.."

case $(od -An -tu2 -j18 -N2 "$binary" | tr -d ' ') in # e_machine in the ELF header
  62) arch=amd64 machine=x86_64 ;;
  183) arch=arm64 machine=aarch64 ;;
  *) say "$binary is not an amd64 or arm64 binary"; exit 1 ;;
esac
run=("$binary")
[ "$machine" = "$(uname -m)" ] || run=("qemu-$machine" "$binary")
version=$("${run[@]}" version | cut -d' ' -f2)
package_version=${version//-/\~} # so that 1.0.0-rc1 comes before 1.0.0
licences=$binary.licences.txt
[ -e "$licences" ] || { say "$licences is missing, so these packages are only for tests"; licences=LICENSE; }
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

write_file() { mkdir -p "$(dirname "$1")" && cat >"$1"; }

# lay_out_files TREE ZSH-FOLDER: the files of a package. Distributions differ in where zsh looks.
lay_out_files() {
  local tree=$1 share=$1/usr/share unit
  install -D -m 755 "$binary" "$tree/usr/bin/lifeboat"
  mkdir -p "$tree/etc/lifeboat"
  for unit in deploy/systemd/*.service deploy/systemd/*.timer; do
    sed 's|/usr/local/bin/lifeboat|/usr/bin/lifeboat|' "$unit" | write_file "$tree/usr/lib/systemd/system/${unit##*/}"
  done
  write_file "$tree/usr/lib/sysusers.d/lifeboat.conf" <deploy/systemd/lifeboat.sysusers
  "${run[@]}" completions bash | write_file "$share/bash-completion/completions/lifeboat"
  "${run[@]}" completions fish | write_file "$share/fish/vendor_completions.d/lifeboat.fish"
  "${run[@]}" completions zsh | write_file "$share/zsh/$2/_lifeboat"
  "${run[@]}" man-pages "$share/man/man1"
  gzip -9n "$share"/man/man1/*
  write_file "$share/doc/lifeboat/copyright" <"$licences"
  # The runbook must be at hand when nothing else can be reached.
  cp -R --no-preserve=mode README.md CHANGELOG.md SECURITY.md docs "$share/doc/lifeboat"
}

build_deb() {
  local tree=$work/deb kilobytes
  lay_out_files "$tree" vendor-completions
  kilobytes=$(du -sk --apparent-size "$tree" | cut -f1)
  sed "s/@VERSION@/$package_version/; s/@ARCH@/$arch/; s/@KILOBYTES@/$kilobytes/" deploy/packages/control |
    write_file "$tree/DEBIAN/control"
  (cd "$tree" && find usr -type f -exec md5sum {} + >DEBIAN/md5sums)
  install -m 755 deploy/packages/after-install.sh "$tree/DEBIAN/postinst"
  install -m 755 deploy/packages/before-removal.sh "$tree/DEBIAN/prerm"
  install -m 755 deploy/packages/after-removal.sh "$tree/DEBIAN/postrm"
  dpkg-deb --root-owner-group -Zgzip -z"${DPKG_DEB_COMPRESSOR_LEVEL:-6}" --build "$tree" "$1" >/dev/null
}

build_rpm() {
  lay_out_files "$work/rpm" site-functions
  cp -R deploy/packages "$work/scripts" # rpmbuild takes no blank in their path
  rpmbuild -bb --quiet --target "$machine-linux" --define "_topdir $work/rpmbuild" --define "_dbpath $work/rpmdb" \
    --define "lifeboat_version $package_version" --define "lifeboat_tree $work/rpm" \
    --define "lifeboat_scripts $work/scripts" deploy/packages/lifeboat.spec >&2
  mv "$work"/rpmbuild/RPMS/*/*.rpm "$1"
}

# The second name is the chart's default.
build_image() {
  tools/release/image.py "$1" "lifeboat:$version,lifeboat.invalid/lifeboat:$version" --lifeboat "$binary" --licences "$licences"
}

# make_package TOOL FUNCTION NAME
make_package() {
  rm -f "$folder/$3"{,.sha256} # from an earlier build
  command -v "$1" >/dev/null || { say "$3 is left out: $1 is not installed"; return; }
  "$2" "$folder/$3"
  (cd "$folder" && sha256sum "$3" >"$3.sha256")
  say "$3, $(stat -c %s "$folder/$3") bytes"
}

# File names keep the hyphen, because GitHub renames a release file with a tilde.
make_package dpkg-deb build_deb "lifeboat_$version-1_$arch.deb"
make_package rpmbuild build_rpm "lifeboat-$version-1.$machine.rpm"
make_package python3 build_image "lifeboat-$version-image-$arch.tar"
