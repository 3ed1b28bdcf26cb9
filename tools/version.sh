#!/usr/bin/env bash
# Prints the version in Cargo.toml. With a tag, fails unless that tag can be released:
#   tools/version.sh [TAG]
set -euo pipefail
cd "$(dirname "$0")/.."
die() { echo "version: $*" >&2; exit 1; }

version=$(sed -n '/^\[workspace\.package\]/,/^\[/s/^version = "\(.*\)"/\1/p' Cargo.toml)
if [ $# -gt 0 ]; then
  [ "$1" = "v$version" ] || die "the tag is ${1@Q}, but Cargo.toml has version $version; the tag must be v$version"
  grep -qxF "## $version" CHANGELOG.md || die "CHANGELOG.md has no heading '## $version'; add it"
fi
echo "$version"
