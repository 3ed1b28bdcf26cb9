#!/usr/bin/env bash
# Brings in what `./demo` or `./test` needs and prints where it is, as lines for the shell to evaluate:
#   tools/install.sh demo|test|bench
# Says what it does on stderr, and nothing when nothing is to be done.
#
# Debian packages are installed where a command is missing. Servers are not installed but unpacked into the cache
# folder, each from the Debian suite that has the wanted version, so that no service starts, the machine's own etcd
# is left alone, and several versions stand side by side; what no suite has is built there. Folders in the cache are named
# by what made them.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/.."

usage() { echo "usage: tools/install.sh demo|test|bench" >&2; exit 2; }
[ $# = 1 ] || usage
for_what=$1
cache=${XDG_CACHE_HOME:-$HOME/.cache}/lifeboat
mkdir -p "$cache"

say() { echo "install: $*" >&2; }
die() { say "$*"; exit 1; }
have() { command -v "$1" >/dev/null; }
as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi; }

# patiently COMMAND...: what goes over a network fails now and then, and a mirror is between two states for a while. The
# last try is the one that counts.
patiently() {
  local wait
  for wait in 5 20 60; do
    if "$@"; then return; fi
    say "again in $wait s: $*"
    sleep "$wait"
  done
  "$@"
}

# One install at a time: two that run together would both find the same things missing.
exec 9>"$cache/install.lock"
flock 9
rm -rf "$cache"/*/unfinished.* # left by a run that was stopped

missing=()
# want COMMAND PACKAGE...: the packages are missing when the command is.
want() { have "$1" || missing+=("${@:2}"); }
# want_package PACKAGE: for packages that bring no command.
want_package() { dpkg-query -W -f '${Status}' "$1" 2>/dev/null | grep -q 'ok installed' || missing+=("$1"); }

install_missing() {
  [ ${#missing[@]} -gt 0 ] || return 0
  have apt-get || die "missing here, and this is no Debian: ${missing[*]}"
  say "installing Debian packages: ${missing[*]}"
  patiently install_packages "${missing[@]}"
}

# Together: what is not there any more is in a list that is old.
install_packages() {
  as_root apt-get update -qq >&2 && as_root env DEBIAN_FRONTEND=noninteractive \
    apt-get install -y -qq --no-install-recommends -o DPkg::Lock::Timeout=300 "$@" >&2
}

# unpacked NAME SUITE PACKAGE...: prints the folder in the cache with the binaries of that suite's packages.
unpacked() {
  local name=$1 suite=$2 key folder work package version
  shift 2
  key=$({ cat tools/debian-package.sh; echo "$@"; } | sha256sum | cut -c1-8)
  folder=$cache/$name/$suite-$key
  if [ ! -d "$folder" ]; then
    mkdir -p "$cache/$name"
    work=$(mktemp -d "$cache/$name/unfinished.XXXXXX")
    for package in "$@"; do
      version=$(patiently timeout 600 tools/debian-package.sh "$suite" "$package" "$work")
      say "unpacked $package $version from Debian $suite"
    done
    chmod 755 "$work"
    mv "$work" "$folder"
  fi
  echo "$folder/usr/bin"
}

# etcd SUITE PREFIX PACKAGE...: prints the folder with the binaries of that suite's packages, whose version must
# begin with PREFIX.
etcd() {
  local suite=$1 prefix=$2 folder version
  shift 2
  folder=$(unpacked etcd "$suite" "$@")
  version=$("$folder/etcd" --version | sed -n 's/^etcd Version: //p')
  case $version in
    "$prefix"*) echo "$folder" ;;
    *) die "Debian $suite has etcd $version; the tests are written for $prefix" ;;
  esac
}

# built NAME MODULE...: prints the folder with the programs of those tools/go/MODULE.mod, which no Debian suite has.
built() {
  local name=$1 modules module folder work
  shift
  modules=("${@/#/tools/go/}")
  modules=("${modules[@]/%/.mod}")
  folder=$cache/$name-$(cat tools/go-programs.sh "${modules[@]}" | sha256sum | cut -c1-12)
  if [ ! -d "$folder" ]; then
    mkdir -p "${folder%/*}"
    work=$(mktemp -d "${folder%/*}/unfinished.XXXXXX")
    say "building $*, once; this takes two minutes for etcd, and ten for Kubernetes"
    for module in "${modules[@]}"; do patiently tools/go-programs.sh "$module" "$work" >&2; done
    [ ! -e "$work/server" ] || mv "$work/server" "$work/etcd" # its package is called so
    chmod 755 "$work"
    mv "$work" "$folder"
  fi
  echo "$folder"
}

# Prints the folder with the programs of a Kubernetes. With an etcd beside them it is what KUBEBUILDER_ASSETS is for others.
kubernetes() {
  local folder
  folder=$(built kubernetes/1.37 kubernetes-1.37 crictl-1.37)
  ln -sfn "$LIFEBOAT_ETCD_3_7/etcd" "$folder/etcd"
  echo "$folder"
}

# wheels LIST: prints the folder with the programs of the Python wheels in that list. A wheel is a zip file: nothing is
# installed.
wheels() {
  local list=$1 key folder work wheel
  key=$(sha256sum "$list" | cut -c1-12)
  folder=$cache/wheels/$key
  if [ ! -d "$folder" ]; then
    mkdir -p "$cache/wheels"
    work=$(mktemp -d "$cache/wheels/unfinished.XXXXXX")
    say "fetching $(sed -n 's/ --hash.*//p' "$list" | paste -sd' ')"
    # The Python of Debian, for which python3-pip is.
    patiently /usr/bin/python3 -m pip download --quiet --disable-pip-version-check --no-deps --only-binary :all: \
      --require-hashes --requirement "$list" --dest "$work" >&2
    for wheel in "$work"/*.whl; do
      unzip -q -j "$wheel" '*.data/scripts/*' -d "$work"
      rm "$wheel"
    done
    chmod 755 "$work" "$work"/*
    mv "$work" "$folder"
  fi
  echo "$folder"
}

# python_modules NAME: prints the folder with the Python modules that tools/NAME.txt lists. Nothing is installed.
python_modules() {
  local list=tools/$1.txt key folder work name
  key=$(sha256sum "$list" | cut -c1-12)
  folder=$cache/$1/$key
  if [ ! -d "$folder" ]; then
    mkdir -p "$cache/$1"
    work=$(mktemp -d "$cache/$1/unfinished.XXXXXX")
    say "fetching $(sed -n 's/ --hash.*//p' "$list" | paste -sd' ')"
    patiently /usr/bin/python3 -m pip install --quiet --disable-pip-version-check --no-deps --only-binary :all: --upgrade \
      --require-hashes --requirement "$list" --target "$work" --no-compile --root-user-action ignore >&2
    # Helm's library has three names, which pip makes files of their own.
    for name in "$work"/helm_python/lib/libhelm_c.so.*; do [ ! -e "$name" ] || ln -f "${name%.so.*}.so" "$name"; done
    chmod 755 "$work"
    mv "$work" "$folder"
  fi
  echo "$folder"
}

# Prints the program of Azurite that serves blobs.
azurite() {
  local key folder work
  key=$(sha256sum tools/azurite/package-lock.json | cut -c1-12)
  folder=$cache/azurite/$key
  if [ ! -d "$folder" ]; then
    # Debian's npm is hundreds of packages, so it is installed only when there is something to fetch.
    have npm || patiently install_packages npm
    mkdir -p "$cache/azurite"
    work=$(mktemp -d "$cache/azurite/unfinished.XXXXXX")
    say "fetching Azurite"
    cp tools/azurite/package*.json "$work"
    patiently npm ci --prefix "$work" --ignore-scripts --no-audit --no-fund --no-update-notifier --loglevel error >&2
    chmod 755 "$work"
    mv "$work" "$folder"
  fi
  echo "$folder/node_modules/.bin/azurite-blob"
}

# Prints the folder with bolt-check, the judge of our files: Debian's bbolt, built with Debian's Go.
bolt_check() {
  local key folder work
  key=$(cat tools/bolt-check/* | sha256sum | cut -c1-12)
  folder=$cache/bolt-check/$key
  if [ ! -d "$folder" ]; then
    say "building bolt-check"
    mkdir -p "$cache/bolt-check"
    work=$(mktemp -d "$cache/bolt-check/unfinished.XXXXXX")
    tools/bolt-check/build.sh "$work" >&2
    mv "$work" "$folder"
  fi
  echo "$folder/bolt-check"
}

want_build() {
  have cargo || die "cargo is missing: install Rust with rustup, then run this again"
  want cc gcc libc6-dev
  want curl curl ca-certificates
  want xz xz-utils
  want openssl openssl
}

want_test() {
  want_build
  want c++ g++
  want go golang-go
  want_package golang-github-coreos-bbolt-dev
  want zstd zstd
  want age age
  want git git
  want node nodejs
  want strace strace
  want rpmbuild rpm
  want python3 python3
  want_package python3-pip
  want_package python3-yaml
  want systemd-analyze systemd # the checks of units alone; nothing is started
  want ip iproute2
  want unzip unzip
  want pkill procps
  want_package debootstrap # in a folder that is not on everybody's path
  want ssh openssh-client
}

# An sshd for tools/loopback.sh. To install it would start a service on this machine.
put_sshd() {
  local bin library
  ! PATH=$PATH:/usr/sbin have sshd || return 0
  bin=$(unpacked sshd bookworm openssh-server libwrap0 libnsl2 libtirpc3 libnss-wrapper)
  library=$(find "${bin%/usr/bin}" -name 'lib*.so*' -printf '%h\n' | sort -u | paste -sd:)
  put LIFEBOAT_SSHD "${bin%/bin}/sbin/sshd"
  put LIFEBOAT_SSHD_LIBRARIES "$library"
}

# Prints the tree of the tests' Debian hosts. Whoever is not root cannot make or boot it, and is told so by the tests.
hosts() { patiently as_root env XDG_CACHE_HOME="$(dirname "$cache")" tools/hosts.sh build; }

put() { printf 'export %s=%q\n' "$1" "$2"; }

case $for_what in
  demo)
    want_build
    want ssh openssh-client
    install_missing
    bin=$(etcd bookworm 3.4. etcd-server etcd-client); put LIFEBOAT_ETCD_3_4 "$bin"
    put_sshd
    ;;
  bench)
    want_build
    want python3 python3
    want_package python3-pip
    want unzip unzip
    want zstd zstd
    want ssh openssh-client
    install_missing
    bin=$(etcd trixie 3.5. etcd-server etcd-client); put LIFEBOAT_ETCD_3_5 "$bin"
    put_sshd
    bin=$(wheels tools/servers.txt); put LIFEBOAT_WEED "$bin/weed"; put LIFEBOAT_RCLONE "$bin/rclone"
    ;;
  test)
    want_test
    install_missing
    bin=$(etcd bookworm 3.4. etcd-server etcd-client); put LIFEBOAT_ETCD_3_4 "$bin"
    bin=$(etcd trixie 3.5. etcd-server etcd-client); put LIFEBOAT_ETCD_3_5 "$bin"
    tree=$(hosts); put LIFEBOAT_HOSTS "$tree"
    bin=$(etcd sid 3.5. etcd-server etcd-client); put LIFEBOAT_ETCD_3_5_30 "$bin"
    bin=$(built etcd/3.6 etcd-3.6); put LIFEBOAT_ETCD_3_6 "$bin"
    LIFEBOAT_ETCD_3_7=$(built etcd/3.7 etcd-3.7); put LIFEBOAT_ETCD_3_7 "$LIFEBOAT_ETCD_3_7"
    bin=$(bolt_check); put LIFEBOAT_BOLT_CHECK "$bin"
    bin=$(unpacked containerd forky containerd); put LIFEBOAT_CONTAINERD "$bin"
    bin=$(kubernetes); put LIFEBOAT_KUBE_ASSETS "$bin"; put LIFEBOAT_KUBECTL "$bin/kubectl"
    bin=$(wheels tools/servers.txt); put LIFEBOAT_WEED "$bin/weed"; put LIFEBOAT_RCLONE "$bin/rclone"
    put_sshd
    bin=$(azurite); put LIFEBOAT_AZURITE "$bin"
    bin=$(built fake-gcs-server/1.56 fake-gcs-server); put LIFEBOAT_FAKE_GCS "$bin/fake-gcs-server"
    bin=$(python_modules moto); put LIFEBOAT_MOTO "$bin"
    bin=$(python_modules helm); put LIFEBOAT_HELM "$bin"
    bin=$(unpacked prometheus bookworm prometheus); put LIFEBOAT_PROMTOOL "$bin/promtool"
    # A module for names, and the C library it is made for, which is newer than that of bookworm.
    bin=$(unpacked nss trixie libnss-myhostname libc6 libcap2); put LIFEBOAT_FOREIGN_NSS "${bin%/usr/bin}"
    bin=$(wheels tools/cargo-tools.txt); PATH=$bin:$PATH
    bin=$(wheels tools/linters.txt); put PATH "$bin:$PATH"
    ;;
  *) usage ;;
esac
