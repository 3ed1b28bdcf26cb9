# shellcheck shell=bash
_lifeboat() {
  mapfile -t COMPREPLY < <(LIFEBOAT_COMPLETE=bash lifeboat -- "${COMP_LINE:0:COMP_POINT}" "$2")
  # bash then quotes the name, and adds no space after a directory.
  if [[ ${COMPREPLY[0]-} = */* || -f ${COMPREPLY[0]-} ]]; then compopt -o filenames 2>/dev/null || true; fi
}
complete -o bashdefault -F _lifeboat lifeboat
