#!/usr/bin/env bash
# Runs commands as a new contributor would, in a minimal Debian that is discarded afterwards:
#   tools/test/fresh.sh [--unprivileged] COMMAND...     e.g. tools/test/fresh.sh ./demo './demo recover'
#
# The commands run as root in this checkout, and reuse its build directory and downloaded crates.
# With --unprivileged they run in a copy of the checkout, as a user without sudo who has only Rust, a
# C compiler and git, and who downloads and builds everything. The cache starts empty in both cases.
#
# Needs root and debootstrap, and keeps 300 MB in the cache directory.
# LIFEBOAT_FRESH_SUITE: the Debian release [default: bookworm].
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/../.."
. tools/install/common.sh

export unprivileged=false
if [ "${1:-}" = --unprivileged ]; then unprivileged=true; shift; fi
[ $# -gt 0 ] || { echo "usage: $0 [--unprivileged] COMMAND..." >&2; exit 2; }
[ "$(id -u)" = 0 ] || die "only root can create a Debian tree"

suite=${LIFEBOAT_FRESH_SUITE:-bookworm}
export target=${CARGO_TARGET_DIR:-$PWD/target}
export rustup=${RUSTUP_HOME:-$HOME/.rustup} cargo=${CARGO_HOME:-$HOME/.cargo}

create_tree() {
  local mirror
  mirror=$(debian_mirror)
  say "creating a minimal Debian $suite"
  debootstrap --variant=minbase --include=ca-certificates "$suite" "$1/tree" "$mirror" >"$1/log" 2>&1 ||
    { tail -n 20 "$1/log"; die "debootstrap failed"; }
}
mkdir -p "$cache" "$target"
tree=$({ flock 9 && cached "fresh-$suite" "$(declare -f create_tree)" create_tree; } 9>"$cache/install.lock")/tree

# On the cache's disk, since a build is too large for memory.
work=$(mktemp -d "$cache/fresh-run.XXXXXX")
export tree work root=$work/root
trap 'rm -rf "$work"' EXIT
mkdir "$work"/{upper,work,root}

# bind DIRECTORY [PATH-INSIDE [OPTIONS]]
bind() {
  mkdir -p "$root${2:-$1}"
  mount --bind -o "${3:-rw}" "$1" "$root${2:-$1}"
}

# Copies the settings with which this machine reaches the package registries.
copy_network_settings() {
  local file
  for file in /etc/{resolv.conf,hosts,pip.conf,ssl/certs/ca-certificates.crt} /etc/apt/apt.conf.d/*proxy*; do
    [ ! -e "$file" ] || cp "$file" "$root$file"
  done
}

inside() {
  local user=0:0 checkout=$PWD path=/usr/local/bin:/usr/bin:/bin variables command
  mount -t overlay overlay -o "lowerdir=$tree,upperdir=$work/upper,workdir=$work/work" "$root"
  mount -t proc proc "$root/proc"
  mount --rbind /dev "$root/dev"
  mount --rbind /sys "$root/sys"
  copy_network_settings
  if $unprivileged; then
    user=1000:1000 checkout=/srv/user/lifeboat
    chroot "$root" sh -ec 'apt-get update; apt-get install -y --no-install-recommends gcc libc6-dev git
      rm -r /var/lib/apt/lists/*; useradd --uid 1000 --create-home --home-dir /srv/user user' \
      >"$work/log" 2>&1 </dev/null || { tail -n 20 "$work/log" >&2; return 1; }
    mkdir "$root$checkout"
    git ls-files -z | tar -c --null --ignore-failed-read -T - | tar -x -C "$root$checkout"
    (cd "$root$checkout" && git init --quiet && git add --force .)
    chown -R "$user" "$root$checkout"
    bind "$(rustc --print sysroot)" /opt/rust ro
    variables=(HOME=/srv/user PATH="/opt/rust/bin:$path")
  else
    for directory in "$PWD" "$target" "$rustup" "$cargo"; do bind "$directory"; done
    variables=(HOME="$HOME" RUSTUP_HOME="$rustup" CARGO_HOME="$cargo" CARGO_TARGET_DIR="$target"
      PATH="$cargo/bin:$path:/usr/sbin:/sbin")
  fi
  mapfile -t -O ${#variables[@]} variables < <(env | grep -iE '^(https?|no)_proxy=')
  for command; do
    printf '\n=== fresh: %s\n' "$command"
    SECONDS=0
    chroot --userspec="$user" "$root" /usr/bin/env -i LANG=C.UTF-8 "${variables[@]}" \
      /bin/bash -c "cd ${checkout@Q} && $command" </dev/null || { echo "fresh: failed: $command" >&2; return 1; }
    echo "fresh: $command took $SECONDS s"
  done
}
export -f bind copy_network_settings inside
# Processes that a command leaves running end with the PID namespace, and mounts with the mount namespace.
unshare --mount --propagation private --pid --fork --kill-child bash -euo pipefail -c 'inside "$@"' fresh "$@"
