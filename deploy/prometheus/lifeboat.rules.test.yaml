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
        summary: 'No recent backup of a in r'
        description: >-
          No backup has succeeded within stale-after (by default, two schedule intervals). Check
          lifeboat_backup_failures_total and the daemon's log for the cause; `lifeboat list` shows
          the existing backups.
  - {eval_time: 24m, alertname: LifeboatNotRunning}
  - eval_time: 26m
    alertname: LifeboatNotRunning
    exp_alerts:
    - exp_labels: {severity: critical, job: lifeboat, instance: i}
      exp_annotations:
        summary: 'Lifeboat on i is not responding'
        description: >-
          No other Lifeboat alert can fire while the daemon is down. Restart it; it then runs the
          latest missed backup.
  - {eval_time: 24m, alertname: LifeboatStoreUnreachable}
  - eval_time: 26m
    alertname: LifeboatStoreUnreachable
    exp_alerts:
    - exp_labels: {severity: critical, cluster: a, repository: r}
      exp_annotations:
        summary: 'Repository r of a is unreachable'
        description: >-
          Backups and pruning cannot run in this repository. Other repositories are not affected.
  - {eval_time: 9m, alertname: LifeboatMembersDiffer}
  - eval_time: 10m
    alertname: LifeboatMembersDiffer
    exp_alerts:
    - exp_labels: {severity: critical, cluster: a}
      exp_annotations:
        summary: '1 members of a have inconsistent data'
        description: >-
          The members' HashKV values differed during a backup. Run `lifeboat endpoint hashkv
          --cluster` to find the member that differs, and replace it instead of repairing it.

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
        summary: 'a has lost data that r still has'
        description: >-
          The last point before the loss is kept. `lifeboat status` shows how to restore it or confirm the change.
  - {eval_time: 25m, alertname: LifeboatRevisionFell}
  - {eval_time: 9m, alertname: LifeboatNewRepository}
  - eval_time: 10m
    alertname: LifeboatNewRepository
    exp_alerts:
    - exp_labels: {severity: warning, cluster: a, repository: r}
      exp_annotations:
        summary: 'A new repository was created for a: r'
        description: >-
          No repository existed at the configured location. If you expected one, check that the disk
          is mounted and the URL is correct.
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
        summary: '1 damaged backups of b in r'
        description: >-
          These backups failed verification, and restores skip them. Check the storage backend, take
          a new backup, and run `lifeboat verify --all`.

- interval: 1m
  input_series:
  - series: lifeboat_verification_last_success_timestamp_seconds{cluster="a", repository="r"}
    values: 0x11800
  - series: lifeboat_verification_interval_seconds{cluster="a", repository="r"}
    values: 86400x11800
  # Verified on request without a schedule, and verified monthly.
  - series: lifeboat_verification_last_success_timestamp_seconds{cluster="manual", repository="r"}
    values: 0x11800
  - series: lifeboat_verification_last_success_timestamp_seconds{cluster="monthly", repository="r"}
    values: 0x11800
  - series: lifeboat_verification_interval_seconds{cluster="monthly", repository="r"}
    values: 2592000x11800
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
        summary: 'No successful verification of the backups of a for 8d 3h 0m 0s'
        description: >-
          Damaged backups may go unnoticed. Check the `verify` schedule in the configuration file.
  - {eval_time: 43h, alertname: LifeboatFewBackups}
  - eval_time: 45h
    alertname: LifeboatFewBackups
    exp_alerts:
    - exp_labels: {severity: warning, cluster: a, repository: r}
      exp_annotations:
        summary: 'Only 2 backups of a remain in r'
        description: Retention never goes below min-backups, so something else deleted backups.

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
        summary: 'Hook 0 failed for 1 events in the last hour'
        description: >-
          Hooks are numbered from 0 in the configuration file. The daemon's log has the events and
          the cause.
  - eval_time: 210m
    alertname: LifeboatHookFails
    exp_alerts:
    - exp_labels: {severity: warning, hook: "1"}
      exp_annotations:
        summary: 'Hook 1 failed for 1 events in the last hour'
        description: >-
          Hooks are numbered from 0 in the configuration file. The daemon's log has the events and
          the cause.
  - {eval_time: 300m, alertname: LifeboatHookFails}

# History is behind where it never began or has stopped, but not where segments are merely long. New damage alerts for a day.
- interval: 1m
  input_series:
  - series: lifeboat_history_recoverable_until_timestamp_seconds{cluster="never", repository="r"}
    values: 0x30
  - series: lifeboat_history_segment_age_seconds{cluster="never", repository="r"}
    values: 10x30
  - series: lifeboat_history_base_queued{cluster="never", repository="r"}
    values: 0x30
  - series: lifeboat_history_recoverable_until_timestamp_seconds{cluster="queued", repository="r"}
    values: 0x30
  - series: lifeboat_history_segment_age_seconds{cluster="queued", repository="r"}
    values: 10x30
  - series: lifeboat_history_base_queued{cluster="queued", repository="r"}
    values: 1x30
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
        summary: 'The latest changes to never in r cannot be restored'
        description: History is not being stored, or has no base backup. Check the daemon's log.
    - exp_labels: {severity: critical, cluster: stopped, repository: r}
      exp_annotations:
        summary: 'The latest changes to stopped in r cannot be restored'
        description: History is not being stored, or has no base backup. Check the daemon's log.
  - {eval_time: 9m, alertname: LifeboatHistoryDamaged}
  - eval_time: 20m
    alertname: LifeboatHistoryDamaged
    exp_alerts:
    - exp_labels: {severity: critical, cluster: long, repository: r}
      exp_annotations:
        summary: 'The history of long in r is damaged'
        description: >-
          Restores stop before the damaged range, and history capture takes a new base backup. Check
          the storage backend and run `lifeboat history status`.
    - exp_labels: {severity: critical, cluster: other, repository: r}
      exp_annotations:
        summary: 'The history of other in r is damaged'
        description: >-
          Restores stop before the damaged range, and history capture takes a new base backup. Check
          the storage backend and run `lifeboat history status`.
  - {eval_time: 25h, alertname: LifeboatHistoryDamaged}

# A new gap alerts for a day, also if it is there at the first scrape or an older one was just pruned.
- interval: 1m
  input_series:
  - series: lifeboat_history_holes{cluster="first", repository="r"}
    values: _x3100 1x900
  - series: lifeboat_history_holes{cluster="new", repository="r"}
    values: 1x3000 0x100 1x900
  - series: lifeboat_history_holes{cluster="old", repository="r"}
    values: 1x1650 _x100 1x2250
  alert_rule_test:
  - {eval_time: 50h, alertname: LifeboatHistoryGap}
  - eval_time: 52h
    alertname: LifeboatHistoryGap
    exp_alerts:
    - exp_labels: {severity: warning, cluster: first, repository: r}
      exp_annotations:
        summary: 'The history of first in r has a gap'
        description: >-
          Points in the gap cannot be restored. Run `lifeboat history status`, and `lifeboat history
          fill` while a member's WAL still has the missing revisions.
    - exp_labels: {severity: warning, cluster: new, repository: r}
      exp_annotations:
        summary: 'The history of new in r has a gap'
        description: >-
          Points in the gap cannot be restored. Run `lifeboat history status`, and `lifeboat history
          fill` while a member's WAL still has the missing revisions.

# A restart resets the counter. Damage found after it still alerts.
- interval: 1m
  input_series:
  - series: lifeboat_verification_damaged_backups_total{cluster="a", repository="r"}
    values: 3x1500 0x10 1x100
  alert_rule_test:
  - eval_time: 1600m
    alertname: LifeboatVerificationFailed
    exp_alerts:
    - exp_labels: {severity: critical, cluster: a, repository: r}
      exp_annotations:
        summary: '1 damaged backups of a in r'
        description: >-
          These backups failed verification, and restores skip them. Check the storage backend, take
          a new backup, and run `lifeboat verify --all`.

# Things that have never succeeded: a backup, a verification, a scrape.
- interval: 1m
  input_series:
  - {series: 'lifeboat_store_backups{cluster="empty", repository="r"}', values: 0x200}
  - {series: 'lifeboat_verification_interval_seconds{cluster="empty", repository="r"}', values: 60x200}
  - {series: 'lifeboat_store_backups{cluster="never", repository="r"}', values: 1x200}
  - {series: 'lifeboat_verification_interval_seconds{cluster="never", repository="r"}', values: 60x200}
  - {series: 'lifeboat_store_backups{cluster="unscheduled", repository="r"}', values: 1x200}
  - {series: 'lifeboat_store_backups{cluster="fine", repository="r"}', values: 0x10 1x190}
  - {series: 'lifeboat_verification_interval_seconds{cluster="fine", repository="r"}', values: 60x200}
  - series: lifeboat_verification_last_success_timestamp_seconds{cluster="fine", repository="r"}
    values: _x15 900x185
  - {series: 'up{job="lifeboat", instance="i"}', values: _x30 1x170}
  alert_rule_test:
  - {eval_time: 59m, alertname: LifeboatEmptyRepository}
  - eval_time: 3h
    alertname: LifeboatEmptyRepository
    exp_alerts:
    - exp_labels: {severity: critical, cluster: empty, repository: r}
      exp_annotations:
        summary: r has no backup of empty
        description: >-
          No backup has ever succeeded, or all were deleted. Check `error` in /status, and send the
          daemon SIGUSR1 to back up now.
  - {eval_time: 119m, alertname: LifeboatNeverVerified}
  - eval_time: 3h
    alertname: LifeboatNeverVerified
    exp_alerts:
    - exp_labels: {severity: warning, cluster: never, repository: r}
      exp_annotations:
        summary: No backup of never in r has ever passed verification
        description: Check `error` in /status, and the daemon's log.
  - eval_time: 20m
    alertname: LifeboatNotScraped
    exp_alerts:
    - exp_labels: {severity: critical, job: lifeboat}
      exp_annotations:
        summary: Prometheus has no target in the job lifeboat
        description: No other Lifeboat alert can fire. Check the scrape configuration.
  - {eval_time: 31m, alertname: LifeboatNotScraped}

# Unverified history alerts, unless verification progresses, etcd was idle, or there is no key.
- interval: 5m
  input_series:
  - {series: 'lifeboat_history_verified_revision{cluster="never", repository="r"}', values: 0x2400}
  - {series: 'lifeboat_history_unproved_revisions{cluster="never", repository="r"}', values: 1+1x2400}
  - {series: 'lifeboat_verification_checksums_only{cluster="never", repository="r"}', values: 0x2400}
  - {series: 'lifeboat_history_verified_revision{cluster="busy", repository="r"}', values: 0x2000 9x400}
  - {series: 'lifeboat_history_unproved_revisions{cluster="busy", repository="r"}', values: 5x2400}
  - {series: 'lifeboat_history_verified_revision{cluster="idle", repository="r"}', values: 7x2400}
  - {series: 'lifeboat_history_unproved_revisions{cluster="idle", repository="r"}', values: 0x2200 1x200}
  - {series: 'lifeboat_history_verified_revision{cluster="keyless", repository="r"}', values: 0x2400}
  - {series: 'lifeboat_history_unproved_revisions{cluster="keyless", repository="r"}', values: 1+1x2400}
  - {series: 'lifeboat_verification_checksums_only{cluster="keyless", repository="r"}', values: 1x2400}
  alert_rule_test:
  - {eval_time: 191h, alertname: LifeboatHistoryUnverified}
  - eval_time: 195h
    alertname: LifeboatHistoryUnverified
    exp_alerts:
    - exp_labels: {severity: warning, cluster: never, repository: r}
      exp_annotations:
        summary: No new history of never in r was verified for eight days
        description: >-
          Damaged history may go unnoticed. Schedule `verify` at least weekly, and run `lifeboat
          history status`.

# A missing included path alerts until a backup has it again.
- interval: 5m
  input_series:
  - {series: 'lifeboat_backup_missing_includes{cluster="c", repository="r"}', values: 2x20 0x10}
  alert_rule_test:
  - eval_time: 65m
    alertname: LifeboatIncludeMissing
    exp_alerts:
    - exp_labels: {severity: warning, cluster: c, repository: r}
      exp_annotations:
        summary: The latest backup of c in r lacks 2 included paths
        description: >-
          Retention will delete the backups that have them. `lifeboat status` lists the paths.
          Restore them or correct `include`, then send the daemon SIGUSR1.
  - {eval_time: 2h, alertname: LifeboatIncludeMissing}

# A volume snapshot alerts until a release succeeds.
- interval: 5m
  input_series:
  - {series: 'lifeboat_volume_snapshot_release_failed{cluster="c"}', values: 1x3 0x3}
  alert_rule_test:
  - eval_time: 10m
    alertname: LifeboatVolumeSnapshotNotReleased
    exp_alerts:
    - exp_labels: {severity: warning, cluster: c}
      exp_annotations:
        summary: The volume snapshot of c was not released
        description: >-
          It uses disk space, can slow etcd, and blocks the next backup. The log has the error of the
          `release` command. Correct it, then send the daemon SIGUSR1.
  - {eval_time: 25m, alertname: LifeboatVolumeSnapshotNotReleased}

# Drills alert only where they are scheduled, and a monthly schedule has a month.
- interval: 5m
  input_series:
  - {series: 'lifeboat_drill_interval_seconds{cluster="weekly", repository="r"}', values: 604800x2400}
  - {series: 'lifeboat_drill_last_success_timestamp_seconds{cluster="weekly", repository="r"}', values: 0x2400}
  - {series: 'lifeboat_drill_failed{cluster="weekly", repository="r"}', values: 0x11 1x12 0x12}
  - {series: 'lifeboat_drill_interval_seconds{cluster="monthly", repository="r"}', values: 2592000x2400}
  - {series: 'lifeboat_drill_last_success_timestamp_seconds{cluster="monthly", repository="r"}', values: 0x2400}
  - {series: 'lifeboat_drill_interval_seconds{cluster="never", repository="r"}', values: 604800x2400}
  - {series: 'lifeboat_drill_last_success_timestamp_seconds{cluster="manual", repository="r"}', values: 0x2400}
  - {series: 'lifeboat_drill_failed{cluster="manual", repository="r"}', values: 1x2400}
  alert_rule_test:
  - {eval_time: 30m, alertname: LifeboatDrillFailed}
  - eval_time: 90m
    alertname: LifeboatDrillFailed
    exp_alerts:
    - exp_labels: {severity: warning, cluster: weekly, repository: r}
      exp_annotations:
        summary: The last restore drill of weekly in r failed
        description: '`lifeboat status` shows the cause. Correct it, then run `lifeboat drill`.'
  - {eval_time: 150m, alertname: LifeboatDrillFailed}
  - {eval_time: 23h, alertname: LifeboatNeverDrilled}
  - eval_time: 25h
    alertname: LifeboatNeverDrilled
    exp_alerts:
    - exp_labels: {severity: warning, cluster: never, repository: r}
      exp_annotations:
        summary: No restore drill of never in r has ever passed
        description: Run `lifeboat status`, and check the daemon's log.
  - {eval_time: 191h, alertname: LifeboatDrillStale}
  - eval_time: 195h
    alertname: LifeboatDrillStale
    exp_alerts:
    - exp_labels: {severity: warning, cluster: weekly, repository: r}
      exp_annotations:
        summary: No successful restore drill of weekly in r for 8d 3h 0m 0s
        description: Run `lifeboat status`, and check the daemon's log.

- interval: 1m
  input_series:
  - series: lifeboat_finding{cluster="a", repository="r", kind="any_kind", severity="problem"}
    values: 1x30 stale
  - series: lifeboat_finding{cluster="a", repository="r", kind="key_loss", severity="warning"}
    values: 1x30 stale
  alert_rule_test:
  - {eval_time: 10m, alertname: LifeboatNotProtected}
  - eval_time: 20m
    alertname: LifeboatNotProtected
    exp_alerts:
    - exp_labels: {severity: critical, cluster: a, repository: r, kind: any_kind}
      exp_annotations:
        summary: 'a is not protected in r: any_kind'
        description: '`lifeboat status` shows the cause and what to do.'
  - {eval_time: 40m, alertname: LifeboatNotProtected}
  - {eval_time: 10m, alertname: LifeboatNeedsAttention}
  - eval_time: 20m
    alertname: LifeboatNeedsAttention
    exp_alerts:
    - exp_labels: {severity: warning, cluster: a, repository: r, kind: key_loss}
      exp_annotations:
        summary: 'a needs attention in r: key_loss'
        description: '`lifeboat status` shows the cause and what to do.'
  - {eval_time: 40m, alertname: LifeboatNeedsAttention}
