# When each alert fires, and when it does not.
rule_files: [lifeboat.rules.yaml]
evaluation_interval: 1m

tests:
- interval: 1m
  input_series:
  - series: lifeboat_backup_stale{cluster="a", repository="r"}
    values: 0x9 1x60
  - series: lifeboat_backup_stale{cluster="b", repository="r"}
    values: 0x70
  - series: up{job="lifeboat", instance="i"}
    values: 1x9 0x60
  - series: lifeboat_store_up{cluster="a", repository="r"}
    values: 1x9 0x60
  - series: lifeboat_hashkv_differing_members{cluster="a"}
    values: 0x9 1x60
  alert_rule_test:
  - {eval_time: 14m, alertname: LifeboatNoBackup}
  - eval_time: 16m
    alertname: LifeboatNoBackup
    exp_alerts:
    - exp_labels: {severity: critical, cluster: a, repository: r}
      exp_annotations:
        summary: No new backup of a in r
        description: >-
          None was made in two periods of the schedule. `lifeboat list` shows what there is; lifeboat_backup_failures_total
          and the daemon's log say why runs fail.
  - {eval_time: 24m, alertname: LifeboatNotRunning}
  - eval_time: 26m
    alertname: LifeboatNotRunning
    exp_alerts:
    - exp_labels: {severity: critical, job: lifeboat, instance: i}
      exp_annotations:
        summary: Lifeboat on i does not answer
        description: No other alert can fire while it does not. Start it again; a missed run is made up once.
  - {eval_time: 24m, alertname: LifeboatStoreUnreachable}
  - eval_time: 26m
    alertname: LifeboatStoreUnreachable
    exp_alerts:
    - exp_labels: {severity: critical, cluster: a, repository: r}
      exp_annotations:
        summary: Repository r of a cannot be reached
        description: Neither backups nor clearing up happen there. Other repositories go on.
  - {eval_time: 9m, alertname: LifeboatMembersDiffer}
  - eval_time: 10m
    alertname: LifeboatMembersDiffer
    exp_alerts:
    - exp_labels: {severity: critical, cluster: a}
      exp_annotations:
        summary: 1 members of a hold other data than the rest
        description: >-
          Members of one etcd cluster disagreed on a revision when it was backed up. `lifeboat endpoint hashkv --cluster`
          shows which; a member that differs is replaced, not repaired.

- interval: 1m
  input_series:
  - series: lifeboat_backup_revision_fell{cluster="a", repository="r"}
    values: 0x9 1x9 0x9
  - series: lifeboat_repositories_created_total{cluster="a", repository="r"}
    values: 0x9 1x200
  alert_rule_test:
  - {eval_time: 9m, alertname: LifeboatRevisionFell}
  - eval_time: 10m
    alertname: LifeboatRevisionFell
    exp_alerts:
    - exp_labels: {severity: critical, cluster: a, repository: r}
      exp_annotations:
        summary: The newest backup of a in r has older data than one before
        description: >-
          The cluster began anew, empty or from an old copy, or a member that is cut off was backed up. Compare it with
          `lifeboat list` before anything else: older backups may hold what the cluster has lost. They are kept.
  - {eval_time: 25m, alertname: LifeboatRevisionFell}
  - {eval_time: 9m, alertname: LifeboatNewRepository}
  - eval_time: 10m
    alertname: LifeboatNewRepository
    exp_alerts:
    - exp_labels: {severity: warning, cluster: a, repository: r}
      exp_annotations:
        summary: 'A new repository was made for a: r'
        description: >-
          There was none where the settings point to. If there should have been one, a disk is not mounted, or the settings
          name another place.
  - {eval_time: 100m, alertname: LifeboatNewRepository}

# Damage alerts for a day, whether the counter was there before (a) or is born with it (b).
- interval: 1m
  input_series:
  - series: lifeboat_verification_damaged_backups_total{cluster="a", repository="r"}
    values: 3x9 5x3000
  - series: lifeboat_verification_damaged_backups_total{cluster="b", repository="r"}
    values: _x2000 1x1000
  alert_rule_test:
  - eval_time: 1500m
    alertname: LifeboatVerificationFailed
  - eval_time: 2100m
    alertname: LifeboatVerificationFailed
    exp_alerts:
    - exp_labels: {severity: critical, cluster: b, repository: r}
      exp_annotations:
        summary: 1 damaged backups of b in r
        description: >-
          Read back, they are not what was written. Restore skips them. Look at the store, make a new backup, and run
          `lifeboat verify --all`.

- interval: 1m
  input_series:
  - series: lifeboat_verification_last_success_timestamp_seconds{cluster="a", repository="r"}
    values: 0x11800
  - series: lifeboat_store_backups{cluster="a", repository="r"}
    values: 3x1199 2x10600
  - series: lifeboat_retention_min_backups{cluster="a", repository="r"}
    values: 3x11800
  # A new cluster: few, but none was lost.
  - series: lifeboat_store_backups{cluster="new", repository="r"}
    values: 1x11800
  - series: lifeboat_retention_min_backups{cluster="new", repository="r"}
    values: 3x11800
  # Fewer than there were, but no fewer than are wanted.
  - series: lifeboat_store_backups{cluster="pruned", repository="r"}
    values: 9x1199 2x10600
  - series: lifeboat_retention_min_backups{cluster="pruned", repository="r"}
    values: 2x11800
  alert_rule_test:
  - {eval_time: 191h, alertname: LifeboatVerificationStale}
  - eval_time: 195h
    alertname: LifeboatVerificationStale
    exp_alerts:
    - exp_labels: {severity: warning, cluster: a, repository: r}
      exp_annotations:
        summary: Backups of a were not found sound for 8d 3h 0m 0s
        description: A backup that nobody reads back is a hope. See the verification schedule in the settings.
  - {eval_time: 43h, alertname: LifeboatFewBackups}
  - eval_time: 45h
    alertname: LifeboatFewBackups
    exp_alerts:
    - exp_labels: {severity: warning, cluster: a, repository: r}
      exp_annotations:
        summary: 2 backups of a are left in r
        description: Retention alone does not go below min-backups. Somebody or something else deleted them.

# A hook's failure alerts for an hour, whether the counter was there before (0) or is born with it (1).
- interval: 1m
  input_series:
  - series: lifeboat_hook_failures_total{hook="0", reason="timeout"}
    values: 3x99 4x300
  - series: lifeboat_hook_failures_total{hook="1", reason="refused"}
    values: _x200 1x200
  alert_rule_test:
  - {eval_time: 99m, alertname: LifeboatHookFails}
  - eval_time: 120m
    alertname: LifeboatHookFails
    exp_alerts:
    - exp_labels: {severity: warning, hook: "0"}
      exp_annotations:
        summary: 1 events did not reach hook 0 of the settings within an hour
        description: Hooks are counted from 0. What they should have told is in the daemon's log, and why they failed.
  - eval_time: 210m
    alertname: LifeboatHookFails
    exp_alerts:
    - exp_labels: {severity: warning, hook: "1"}
      exp_annotations:
        summary: 1 events did not reach hook 1 of the settings within an hour
        description: Hooks are counted from 0. What they should have told is in the daemon's log, and why they failed.
  - {eval_time: 300m, alertname: LifeboatHookFails}

# History is behind where it never began or has stopped, but not where segments are merely long. New damage alerts for a day.
- interval: 1m
  input_series:
  - series: lifeboat_history_recoverable_until_timestamp_seconds{cluster="never", repository="r"}
    values: 0x30
  - series: lifeboat_history_segment_age_seconds{cluster="never", repository="r"}
    values: 10x30
  - series: lifeboat_history_recoverable_until_timestamp_seconds{cluster="stopped", repository="r"}
    values: 0+60x10 600x20
  - series: lifeboat_history_segment_age_seconds{cluster="stopped", repository="r"}
    values: 10x30
  - series: lifeboat_history_recoverable_until_timestamp_seconds{cluster="long", repository="r"}
    values: -300+60x30
  - series: lifeboat_history_segment_age_seconds{cluster="long", repository="r"}
    values: 300x30
  - series: lifeboat_history_damaged_ranges{cluster="long", repository="r"}
    values: 0x10 1x1500
  - series: lifeboat_verification_damaged_ranges_total{cluster="other", repository="r"}
    values: 0x10 1x1500
  alert_rule_test:
  - {eval_time: 7m, alertname: LifeboatHistoryBehind}
  - eval_time: 20m
    alertname: LifeboatHistoryBehind
    exp_alerts:
    - exp_labels: {severity: critical, cluster: never, repository: r}
      exp_annotations:
        summary: The newest changes of never in r cannot be restored
        description: History is not stored, or has no base. The daemon's log says why.
    - exp_labels: {severity: critical, cluster: stopped, repository: r}
      exp_annotations:
        summary: The newest changes of stopped in r cannot be restored
        description: History is not stored, or has no base. The daemon's log says why.
  - {eval_time: 9m, alertname: LifeboatHistoryDamaged}
  - eval_time: 20m
    alertname: LifeboatHistoryDamaged
    exp_alerts:
    - exp_labels: {severity: critical, cluster: long, repository: r}
      exp_annotations:
        summary: The history of long in r is damaged
        description: Restores stop before the damage, and the capture makes a new base. Look at the store, and at `lifeboat history status`.
    - exp_labels: {severity: critical, cluster: other, repository: r}
      exp_annotations:
        summary: The history of other in r is damaged
        description: Restores stop before the damage, and the capture makes a new base. Look at the store, and at `lifeboat history status`.
  - {eval_time: 25h, alertname: LifeboatHistoryDamaged}
