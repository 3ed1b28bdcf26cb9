# shellcheck shell=bash
# Runs the parts of ./test and summarises them. A part is a function `part_NAME`, which runs in a
# subshell with the environment that tools/install.sh prints for it, and records its results with
# `check` or `nextest`. ./test defines `cargo_nextest`.

scratch=$(mktemp -d)
background='' # the process ID of the part in the background
touch "$scratch"/{results,failures,times}

# Prints the CPU seconds that this machine has used. `times` would miss the test hosts.
cpu_seconds() { awk -v hz="$(getconf CLK_TCK)" 'NR == 1 { print int(($2 + $3 + $4 + $7 + $8) / hz) }' /proc/stat; }

describe_commit() {
  git rev-parse --quiet --verify --short=12 HEAD || echo none
  [ -z "$(git status --porcelain)" ] || echo 'with uncommitted changes'
}
cpu_at_start=$(cpu_seconds) commit=$(describe_commit)

# descendants PID
descendants() {
  local child
  for child in $(cat /proc/"$1"/task/*/children 2>/dev/null); do
    echo "$child"
    descendants "$child"
  done
}

# If the run is interrupted, stops the parts that are still running and lets them clean up.
clean_up() {
  local processes process
  mapfile -t processes < <(descendants $$)
  kill "${processes[@]}" 2>/dev/null || true
  for process in "${processes[@]}"; do
    timeout 60 tail --pid="$process" --sleep-interval=0.1 --follow /dev/null || true
  done
  rm -rf "$scratch"
  leave_build_directory
}
trap clean_up EXIT

# record NAME PASSED FAILED: adds a line to the summary, with the time since the previous one.
record() {
  printf '%-16s %5d passed %3d failed %5d s\n' "$1" "$2" "$3" $((SECONDS - started)) >>"$scratch/results"
  started=$SECONDS
}

# check NAME COMMAND...: one check, which passes if the command exits with 0.
check() {
  local log=$scratch/$1.log
  if "${@:2}" 2>&1 | tee "$log"; then record "$1" 1 0; return; fi
  { echo "$1 failed. Its output ends with:"; tail -n 20 "$log" | cut -c-300; } >>"$scratch/failures"
  record "$1" 0 1
}

# quietly COMMAND...: prints its output only if it fails.
quietly() {
  local output=$scratch/output.$BASHPID
  "$@" >"$output" 2>&1 || { cat "$output"; return 1; }
}

# nextest NAME ARGUMENT...: runs the selected Rust tests, and counts each.
nextest() {
  local log=$scratch/$1.log code=0 passed failed
  cargo_nextest run --color never "${@:2}" 2>&1 | tee "$log" || code=$?
  sed -n '/^ *Summary /,$p' "$log" | awk '/ panicked at / { left = 12 } /^ +[A-Z-]+ \[/ || left-- > 0' |
    cut -c-300 >>"$scratch/failures"
  sed -nE 's/^ *PASS \[ *([0-9]+)\.[0-9]+s\] \([^)]*\)/\1 s/p' "$log" >>"$scratch/times"
  passed=$(sed -nE 's/^ *Summary .* ([0-9]+) passed.*/\1/p' "$log")
  failed=$(sed -nE 's/^ *Summary .* ([0-9]+) failed.*/\1/p' "$log")
  # A build error or a timeout also counts as a failure.
  [ "$code" = 0 ] || [ "${failed:-0}" -gt 0 ] || failed=1
  record "$1" "${passed:-0}" "${failed:-0}"
}

# load_environment PART
load_environment() {
  local environment
  environment=$(tools/install.sh "$1")
  eval "$environment"
}

# enter_part NAME: call this in a subshell. A number at the end of the name becomes an argument.
enter_part() {
  started=$SECONDS
  load_environment "$1"
  if [[ $1 = *-[0-9] ]]; then "part_${1%-*}" "${1##*-}"; else "part_$1"; fi
}

# run_part NAME
run_part() {
  printf '\n=== %s\n' "$1"
  (
    # The part in the background has deadlines, so it gets the processor before those without.
    [[ -z $background || $1 = features ]] || renice -n 19 "$BASHPID" >/dev/null
    enter_part "$1"
  )
}

# start_in_background NAME: its output is printed by finish_background.
start_in_background() {
  printf '\n=== %s, in the background\n' "$1"
  enter_part "$1" >"$scratch/background" 2>&1 &
  background=$! background_part=$1
}

finish_background() {
  local code=0
  [ -n "$background" ] || return 0
  printf '\n=== %s, the output from the background\n' "$background_part"
  wait "$background" || code=$?
  background=''
  cat "$scratch/background"
  [ "$code" = 0 ] || record "$background_part" 0 1
}

# summarise REQUEST: fails if any check did. Failures are repeated, since often only the end of a
# long log is kept.
summarise() {
  [ ! -s "$scratch/times" ] || printf '\n=== slowest tests\n%s\n' "$(sort -rn "$scratch/times" | sed -n 1,10p)"
  [ ! -s "$scratch/failures" ] || printf '\n=== failures\n%s\n' "$(head -n 100 "$scratch/failures")"
  printf '\n=== summary, after %d:%02d minutes and %d CPU seconds\n' \
    $((SECONDS / 60)) $((SECONDS % 60)) $(($(cpu_seconds) - cpu_at_start))
  [ "$commit" = "$(describe_commit)" ] || commit+=', changed during the run'
  awk -v run="./test $1 at commit ${commit//$'\n'/ }" '{ print; passed += $2; failed += $4 }
    END {
      printf "%s: %s\n%d passed, %d failed\n", run, failed ? "FAILED" : "passed", passed, failed
      exit (failed > 0)
    }' "$scratch/results"
}
