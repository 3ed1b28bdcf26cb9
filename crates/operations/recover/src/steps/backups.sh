# shellcheck shell=sh disable=SC2154
# Pauses and resumes a host's backups. The caller sets `run_dir`, `agent`, `cluster`, `directory`,
# `needs_init`, `needs_key`, `lacks_password` and `is_rehearsal`. For a new host, it also sets `key`
# and the store's variables. `withheld` or `conflict` is a reason not to start the backups.

is_running() { systemctl is-active lifeboat 2>/dev/null | grep -q ^activ; }
is_enabled() { [ "$(systemctl is-enabled lifeboat 2>/dev/null)" = enabled ]; }
disable_service() { ! is_enabled || systemctl disable lifeboat; }
# An enabled service may have been stopped by an earlier run that was interrupted.
start_service() {
  if is_enabled || [ -e "$run_dir/backups-were-running" ]; then systemctl start lifeboat; fi
}

# A running service would store whatever etcd and the files hold halfway through the recovery.
pause_backups() {
  ! is_enabled || touch "$run_dir/backups-were-enabled"
  # A reboot must not start the service with the config file that the run installs.
  if [ "$needs_init" = true ] || [ -n "$withheld" ]; then disable_service; fi
  is_running || return 0
  touch "$run_dir/backups-were-running"
  systemctl stop lifeboat
}

undo_pause() {
  [ ! -e "$run_dir/backups-were-enabled" ] || systemctl enable lifeboat || true
  start_service 9>&- || true
}

# The service keeps the binary that runs `init`, so an installed one is preferred. With exit code 6,
# the work is done, and the run's report repeats the warnings.
run_lifeboat() {
  timeout 600 "$(command -v lifeboat || echo "$agent")" "$@" --cluster "$cluster" || [ $? = 6 ]
}

list_own_files() { find /etc/lifeboat -maxdepth 1 -type f -exec cksum {} + 2>/dev/null; }

# Records the key, the credentials and whatever else `set_up` has added.
record_received_files() {
  list_own_files | while read -r sum size file; do
    cut -d' ' -f3- "$run_dir/files-before-setup" | grep -qxF "$file" || echo "$sum $size $file"
  done >"$run_dir/received-files.part"
  mv "$run_dir/received-files.part" "$run_dir/received-files"
}

# A file that has changed since, such as a rotated key, may be the only copy.
remove_received_files() {
  [ -e "$run_dir/files-before-setup" ] || return 0
  [ -e "$run_dir/received-files" ] || record_received_files
  while read -r sum size file; do
    [ "$(cksum "$file" 2>/dev/null)" != "$sum $size $file" ] || rm -f "$file"
  done <"$run_dir/received-files"
}

set_up() {
  if [ ! -e "$run_dir/files-before-setup" ]; then
    list_own_files >"$run_dir/files-before-setup.part"
    mv "$run_dir/files-before-setup.part" "$run_dir/files-before-setup"
  fi
  rm -f "$run_dir/received-files"
  initialise
  result=$?
  record_received_files
  return $result
}

initialise() {
  if [ -n "$directory" ] && [ ! -e "$directory/lifeboat.json" ]; then
    echo "error: the repository $directory is not on this host; mount it"
    return 1
  fi
  if [ -n "${key-}" ] && [ ! -e /etc/lifeboat/key.txt ]; then
    printf %s "$key" >/etc/lifeboat/.key.part && mv /etc/lifeboat/.key.part /etc/lifeboat/key.txt
  fi
  if [ "$lacks_password" = true ]; then
    echo "error: this host lacks etcd's password; pass --user to \`lifeboat init\`"
    return 1
  fi
  (
    # The variables of a local recovery must not replace the restored settings.
    unset LIFEBOAT_REPO
    for name in ENDPOINTS CACERT CERT KEY INSECURE_SKIP_TLS_VERIFY; do
      unset "LIFEBOAT_$name" "ETCDCTL_$name"
    done
    umask 022 && run_lifeboat init --yes >/dev/null
  )
}

restart() {
  run_lifeboat backup --quiet --wait 5m
  result=$?
  start_service || return
  return $result
}

withhold() {
  disable_service 2>/dev/null
  init=''
  # The config file lacks the parts of the store's location that were in the service's environment.
  for name in AWS_ENDPOINT_URL_S3 AWS_REGION STORAGE_EMULATOR_HOST AZURE_STORAGE_ACCOUNT; do
    if value=$(printenv $name); then init="$init $name='$value'"; fi
  done
  init="$init $(command -v lifeboat || echo lifeboat) init --cluster $cluster"
  [ "$needs_key" = false ] || init="$init --identity key.txt"
  [ "$lacks_password" = false ] || init="$init --user USER:PASSWORD"
  echo "help: unless this is a rehearsal, make sure that the original cluster is stopped"
  echo "help: then start the backups on that host, as root with the store's credentials:$init"
  echo "help: at a new address, the original's timeline is still open then; close it: lifeboat confirm --cluster $cluster"
}

# History takes a moment to start. The limit is a time, because a lost site makes `status` slow.
wait_for_protection() {
  deadline=$(($(date +%s) + 45))
  # `init` has waited for history, so waiting does not end a problem that it has warned of.
  if [ "$needs_init" = true ] && [ -s "$run_dir/backup-warnings" ]; then deadline=0; fi
  until verdict=$(run_lifeboat status 2>&1); do
    # Waiting does not end a loss.
    case $verdict in *revision_fell*) deadline=0 ;; esac
    if ! is_running || [ "$(date +%s)" -ge "$deadline" ]; then
      printf '%s\n' "$verdict"
      return 1
    fi
    sleep 1
  done
}

start_backups() {
  if [ "$needs_init" = true ]; then start=set_up; else start=restart; fi
  $start >"$log" 2>&1 9>&- || return
  sed -n 's/^warning: //p' "$log" >"$run_dir/backup-warnings"
}

# etcd is recovered by now, so a failure is reported, but does not keep the run from finishing.
resume_backups() {
  log=$run_dir/backups.log
  rm -f "$run_dir/protected" "$run_dir/backup-warnings"
  [ ! -e "$run_dir/notes" ] || sed -i '/^NOT PROTECTED/,$d' "$run_dir/notes"
  if [ -n "$withheld${conflict-}" ]; then
    withhold >"$log"
    cause="backups were not started, because ${withheld:-$conflict}"
  elif ! start_backups; then
    cause="backups did not resume; fix the cause, then run \`lifeboat init\` there with the store's credentials"
  elif ! wait_for_protection >"$log" 2>&1; then
    cause="backups have resumed, but \`lifeboat status\` reports"
  else
    touch "$run_dir/protected"
    return
  fi
  outcome=$(echo "NOT PROTECTED: $cause:"; tail -n 8 "$log" | sed '/^$/d; s/^/  /')
  if [ "$is_rehearsal" = true ]; then
    printf '%s\n' "$outcome" >"$run_dir/rehearsal"
  else
    printf '%s\n' "$outcome" >>"$run_dir/notes"
  fi
}

undo_resume() {
  ! is_running || systemctl stop lifeboat
  [ -e "$run_dir/backups-were-enabled" ] || disable_service
  remove_received_files
}
