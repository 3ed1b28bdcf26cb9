# shellcheck shell=bash disable=SC2154 # common.sh sets $cache
# The build directory of ./test, which all checkouts share so that a new one starts warm.
#
# Cargo compares modification times, and would take another checkout's newer build for this one's.
# So each run records the digests and times of its files, and the next run corrects its own times.
# Nothing else may build there during a run.

CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-$cache/target}")
export CARGO_TARGET_DIR
file_times=$CARGO_TARGET_DIR/file-times

# Prints the digest, modification time and name of every file that git does not ignore.
describe_files() {
  local file files=()
  while IFS= read -r -d '' file; do
    [ ! -f "$file" ] || files+=("$file")
  done < <(git ls-files -z --cached --others --exclude-standard)
  paste -d' ' <(sha256sum -- "${files[@]}" | cut -c1-64) <(stat -c '%.9Y %n' -- "${files[@]}")
}

# Gives a changed file a time after the last run, and an unchanged one at least its recorded time.
# Only CI moves a time backwards, because that could mislead a build in another directory.
correct_file_times() {
  local time file
  # After a killed run or a build without ./test, every file counts as changed.
  if [ ! -e "$file_times" ] ||
    [ -n "$(find "$CARGO_TARGET_DIR" -name invoked.timestamp -newer "$file_times" -print -quit)" ]; then
    : >"$file_times"
  fi
  describe_files | awk -v ci="${CI:-}" -v ended="$(stat -c %.9Y "$file_times")" -v now="$(date +%s.%N)" '
    { name = substr($0, length($1 $2) + 3) }
    FILENAME == ARGV[1] { recorded[$1 name] = $2; next }
    !($1 name in recorded) { if ($2 <= ended) print now, name; next }
    $2 < recorded[$1 name] || (ci && $2 > recorded[$1 name]) { print recorded[$1 name], name }
  ' "$file_times" - | while read -r time file; do touch --no-create --date "@$time" -- "$file"; done
  rm "$file_times"
}

# Holds the directory until this shell ends. A separate process has the lock, so that a server that
# outlives its test cannot inherit it.
enter_build_directory() {
  local lock
  mkdir -p "$CARGO_TARGET_DIR"
  exec {lock}>>"$CARGO_TARGET_DIR/checkout"
  flock --nonblock "$lock" || {
    echo "test: waiting for another run in $CARGO_TARGET_DIR; set CARGO_TARGET_DIR to build elsewhere" >&2
    flock "$lock"
  }
  setsid --fork tail --pid=$$ --sleep-interval=0.05 --follow /dev/null &>/dev/null </dev/null
  exec {lock}>&-
  correct_file_times
  has_build_directory=yes
}

leave_build_directory() { [ -z "${has_build_directory:-}" ] || describe_files >"$file_times"; }
