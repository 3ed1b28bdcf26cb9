# shellcheck shell=sh
# Checks a host's prerequisites for a recovery: tools, users, certificates, and no other run.
inspect_system() {
  section uid "$(id -u)"
  section machine "$(uname -m)"
  section clock "$(date +%s.%N)"
  for tool in sha256sum tee mkfifo stat readlink sync sleep date; do have $tool || section missing-tool $tool; done
}
check_program() { # ROLE PROGRAM
  case $2 in */*) [ -x "$2" ] ;; *) have "$2" ;; esac || section missing-command "$1 $2"
}
check_login() { case $1 in "$(id -u)" | "$(id -un 2>/dev/null)") section runs-as-owner ;; esac; }
check_user() { id -u -- "$1" >/dev/null 2>&1 || section unknown-owner user "$1"; }
check_group() { ! have getent || getent group -- "$1" >/dev/null 2>&1 || section unknown-owner group "$1"; }
check_file() { [ -r "$1" ] || section missing-file "$1"; }
inspect_expiry() { # KEY CERTIFICATE
  section "$1" "$(openssl x509 -enddate -noout -in "$2" 2>/dev/null | sed -n 's/^notAfter=//p')"
}
check_name() { # OPTION NAME CERTIFICATE
  case $(openssl x509 -noout "$1" "$2" -in "$3" 2>/dev/null) in *NOT*) section name-not-in-certificate "$2" ;; esac
}

find_placed_run() { # STATE-DIR DATA-DIR: the run whose data is in place
  for mark in "$2"/member/lifeboat-* "$2"/member/snap/lifeboat-*; do
    case $mark in *.part) continue ;; esac
    [ -f "$mark" ] || continue
    id=${mark##*/lifeboat-} ended=unknown
    for file in "$1/recover/$id"/*/ended; do
      [ ! -e "$file" ] || ended="$(sed -n 1p "$file") $(sed -n 2p "$file")"
    done
    section placed "$id" "$ended"
    for old in "$2.lifeboat-$id" "$2/member.lifeboat-$id" "$2/member/snap.lifeboat-$id" "$2/member/snap/lifeboat-$id.old"; do
      [ ! -e "$old" ] || section placed-old "$old"
    done
  done
}
show_started_plans() { # STATE-DIR: the plans of the runs that have started etcd on this host
  for plan in "$1"/recover/*/*/plan.yaml; do
    grep -qs ' start-etcd$' "${plan%/*}/journal" || continue
    section started-plan
    raw_body <"$plan"
  done
}
inspect_runs() { # STATE-DIR DATA-DIR LOCK: also finds a lock on the same data under another member name
  data=$(real_path "$2")
  for lock in "${3%/*}"/*.lock; do
    [ -e "$lock" ] && { [ "$lock" = "$3" ] || [ "$(sed -n 3p "$lock")" = "$data" ]; } || continue
    section lock "$(sed -n 1p "$lock")" "$(sed -n 2p "$lock")"
  done
  find_placed_run "$1" "$data"
  show_started_plans "$1"
}
