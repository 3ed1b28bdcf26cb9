# shellcheck shell=bash
# Helpers for tools/install.sh and the scripts in this directory.

cache=${XDG_CACHE_HOME:-$HOME/.cache}/lifeboat

say() { echo "install: $*" >&2; }
die() { say "$*"; exit 1; }
have() { command -v "$1" >/dev/null; }
is_exhaustive() { [ "${LIFEBOAT_EXHAUSTIVE:-}" = 1 ]; }

# as_root COMMAND...: sudo resets PATH even with --preserve-env, so PATH is passed explicitly.
as_root() {
  if [ "$(id -u)" = 0 ]; then "$@"; else sudo --preserve-env env PATH="$PATH:/usr/sbin" "$@"; fi
}

# retry COMMAND...: for downloads. Networks fail, and a mirror is inconsistent while it syncs.
retry() {
  local seconds
  for seconds in 5 20 60; do
    if "$@"; then return; fi
    say "retrying in $seconds s: $*"
    sleep "$seconds"
  done
  "$@"
}

# cached NAME KEY COMMAND...: prints the cache directory for NAME and KEY. If it does not exist,
# COMMAND fills it first, and gets a temporary directory as its last argument. KEY is any text that
# determines the contents. The caller must hold the install lock.
cached() {
  local directory work
  directory=$cache/$1-$(sha256sum <<<"$2" | cut -c1-12)
  if [ ! -d "$directory" ]; then
    work=$(mktemp -d "$cache/unfinished.XXXXXX")
    "${@:3}" "$work" >&2
    chmod 755 "$work"
    mv "$work" "$directory"
  fi
  echo "$directory"
}

# Prints the URL of a Debian mirror, with a trailing slash. It is recognised by its Release file,
# so the URL can have any form.
debian_mirror() {
  local mirror=${LIFEBOAT_DEBIAN_MIRROR:-} apt
  for apt in command private_apt; do
    [ -z "$mirror" ] && have apt-get || break
    [ "$apt" = command ] || update_private_apt
    mirror=$("$apt" apt-get indextargets --format "\$(REPO_URI)" 'Created-By: Packages' \
      'Origin: Debian' 'Label: Debian' | sed -nE '/^https?:/p' | sed -n 1p)
  done
  [ -n "$mirror" ] || die "Debian packages are required, but apt has no HTTP(S) source for Debian." \
    "Set LIFEBOAT_DEBIAN_MIRROR to the URL of a Debian mirror."
  echo "${mirror%/}/"
}

# private_apt PROGRAM ARGUMENT...: apt-get or apt-cache with this machine's sources, keys and proxy,
# but with package lists and downloads in the cache, so that it needs no root.
private_apt() {
  mkdir -p "$cache"/apt/{lists,archives}/partial
  cat >"$cache/apt/apt.conf" <<CONFIG
#clear APT::Update;
Dir::State::Lists "$cache/apt/lists";
Dir::Cache "$cache/apt";
Dir::Cache::Archives "archives";
Debug::NoLocking "true";
APT::Sandbox::User "$(id -un)";
CONFIG
  "$1" --config-file "$cache/apt/apt.conf" "${@:2}"
}

# Updates the private lists unless that was done in the last ten minutes. An unrelated source that
# is broken must not stop the install: a list that matters and is missing fails the next step.
update_private_apt() {
  [ -z "$(find "$cache/apt/updated" -mmin -10 2>/dev/null)" ] || return 0
  if private_apt apt-get update -qq >&2; then touch "$cache/apt/updated"; fi
}
