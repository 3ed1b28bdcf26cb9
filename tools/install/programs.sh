# shellcheck shell=bash disable=SC2154 # common.sh sets $cache
# Provides programs without root: from PATH, from this machine's apt sources, from Python wheels,
# from conda-forge or from Go modules. Everything is stored in the cache; nothing is installed.

export GOMODCACHE=$cache/go/modules GOCACHE=$cache/go/build

# unpack_packages PACKAGE... DIRECTORY: unpacks packages of this machine's distribution, and those
# of their dependencies that are not installed.
unpack_packages() {
  local packages=("${@:1:$#-1}") directory=${!#} file
  say "unpacking into the cache: ${packages[*]}"
  update_private_apt
  if ! private_apt apt-get install --simulate -qq "${packages[@]}" >/dev/null; then
    rm -f "$cache/apt/updated" # so that the next attempt reads the corrected sources
    die "apt cannot provide ${packages[*]}. Check the network and apt's sources" \
      "(Ubuntu needs 'universe'), or put the program on PATH."
  fi
  rm -f "$cache"/apt/archives/*.deb
  retry private_apt apt-get install -qq --download-only --reinstall --no-install-recommends \
    "${packages[@]}" >/dev/null
  for file in "$cache"/apt/archives/*.deb; do dpkg -x "$file" "$directory"; done
  rm "$cache"/apt/archives/*.deb
}

# unpacked PACKAGE...: prints the root directory of those packages in the cache.
unpacked() { cached "$1" "$* $(cat /etc/os-release)" unpack_packages "$@"; }

# libraries_in ROOT: prints the LD_LIBRARY_PATH for the programs below ROOT.
libraries_in() { find "$1" -name 'lib*.so*' -printf '%h\n' | sort -u | paste -sd:; }

# provide PACKAGE PROGRAM...: puts the programs on PATH, from PACKAGE if one of them is missing.
# Without apt, adds them to $unavailable.
provide() {
  local program root libraries file missing=()
  for program in "${@:2}"; do type -P "$program" >/dev/null || missing+=("$program"); done
  [ ${#missing[@]} -gt 0 ] || return 0
  have apt-get || { unavailable+=("${missing[@]}"); return; }
  root=$(unpacked "$1")
  mkdir -p "$root/wrappers"
  for program in "${missing[@]}"; do
    [ ! -x "$root/wrappers/$program" ] || continue
    libraries=$(libraries_in "$root")
    file=$root/usr/bin/$program
    [ -e "$file" ] || file=$root/bin/$program
    printf '#!/usr/bin/env bash\nLD_LIBRARY_PATH=%q exec %q "$@"\n' \
      "$libraries" "$file" >"$root/wrappers/$program"
    chmod +x "$root/wrappers/$program"
  done
  PATH=$root/wrappers:$PATH
}

# install_wheels LIST DIRECTORY
install_wheels() {
  local list=$1 directory=$2 pip name
  say "fetching the Python wheels in $list"
  if python3 -m pip --version >/dev/null 2>&1; then
    pip=(python3 -m pip)
  elif have apt-get; then
    name=$(unpacked python3-pip-whl)
    pip=(python3 "$(echo "$name"/usr/share/python-wheels/pip-*.whl)/pip")
  else
    python3 -m venv "$directory/venv" || die "python3 has neither pip nor venv; install one"
    pip=("$directory/venv/bin/python" -m pip)
  fi
  PIP_ROOT_USER_ACTION=ignore PIP_REQUIRE_VIRTUALENV=false PIP_USER=false retry "${pip[@]}" install \
    --quiet --disable-pip-version-check --no-deps --only-binary :all: --upgrade --no-compile \
    --require-hashes --requirement "$list" --target "$directory"
  rm -rf "$directory/venv"
  [ ! -d "$directory/bin" ] || chmod 755 "$directory"/bin/*
  # Helm's library has three names, which pip stores as three copies.
  for name in "$directory"/helm_python/lib/libhelm_c.so.*; do
    [ ! -e "$name" ] || ln -f "${name%.so.*}.so" "$name"
  done
}

# wheels NAME [ABI]: prints the directory with the modules of wheels/NAME.txt; their programs
# are in its bin/. ABI becomes part of the cache key.
wheels() {
  local list=tools/install/wheels/$1.txt
  cached "$1" "$(grep -v '^#' "$list")${2:-}" install_wheels "$list"
}

# compiled_wheels NAME: the same for a list with extension modules, which only one Python version can load.
compiled_wheels() {
  local abi
  abi=$(python3 -c 'import sysconfig; print(sysconfig.get_config_var("SOABI"))')
  wheels "$1" "$abi"
}

has_conda() { have micromamba && [ "$(uname -m)" = x86_64 ]; }

# fetch_from_conda PACKAGE=VERSION... DIRECTORY
fetch_from_conda() {
  local packages=("${@:1:$#-1}") directory=${!#}
  say "fetching from conda-forge: ${packages[*]}"
  retry micromamba create --quiet --yes --no-rc --root-prefix "$directory/root" \
    --prefix "$directory/environment" --override-channels --channel conda-forge "${packages[@]}"
  mv "$directory"/environment/bin/* "$directory"
  rm -rf "${directory:?}/root" "$directory/environment"
}

# from_conda PACKAGE=VERSION...: prints a directory with their programs, without their libraries.
from_conda() { cached "${1%=*}-conda" "$*" fetch_from_conda "$@"; }

# Prints the directory of a Go that can fetch the toolchain that a module names: 1.21 or later.
modern_go() {
  local package root
  if have go && [ -n "$(go env GOTOOLCHAIN)" ]; then dirname "$(command -v go)"; return; fi
  have apt-get || die "Go 1.21 or later is required to build the test servers; install it"
  update_private_apt
  package=$(private_apt apt-cache pkgnames golang-1. |
    sed -nE '/^golang-1\.(2[1-9]|[3-9][0-9])-go$/p' | sort -V | tail -n 1)
  if [ -n "$package" ]; then
    root=$(unpacked "$package")
  else
    say "apt has no Go 1.21 or later; using the one in Debian 13. Installing Go also works."
    provide curl curl
    provide xz-utils xz
    root=$(from_suite trixie golang-1.24-go)
  fi
  echo "$root"/usr/lib/go-1.*/bin
}

# with_go COMMAND...: runs a build that downloads Go modules.
with_go() {
  local go
  go=$(modern_go)
  PATH=$go:$PATH retry "$@"
  find "$GOMODCACHE" -type d ! -writable -exec chmod u+w {} + # so that `rm -r` can delete the cache
}

# build_go_programs MODULE DIRECTORY
build_go_programs() {
  say "building $1 from its Go modules (about $([[ $1 = kubernetes* ]] && echo ten minutes || echo a minute))"
  with_go tools/install/go-programs.sh "tools/install/go/$1.mod" "$2"
  [ ! -e "$2/server" ] || mv "$2/server" "$2/etcd" # Go names a program after its package
}

# built MODULE: prints the directory with the programs of go/MODULE.mod.
built() {
  cached "$1" "$(cat tools/install/go-programs.sh "tools/install/go/$1.mod")" build_go_programs "$1"
}

# unpack_from_suite SUITE PACKAGE... DIRECTORY
unpack_from_suite() {
  local mirror
  mirror=$(debian_mirror)
  say "unpacking into the cache, from Debian $1: ${*:2:$#-2}"
  retry timeout 600 tools/install/debian-package.sh "$mirror" "$1" "${!#}" "${@:2:$#-2}"
}

# from_suite SUITE PACKAGE...: prints the root directory of those packages of a Debian release.
# Name only stable releases: the contents of testing and sid change.
from_suite() { cached "$2-$1" "$*" unpack_from_suite "$@"; }
