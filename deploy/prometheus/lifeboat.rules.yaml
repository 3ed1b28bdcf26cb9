# Alerts for `lifeboat serve`. Series carry the labels cluster and repository where they apply.
# Tests: promtool test rules lifeboat.rules.test.yaml
#
# increase() misses the first event of a counter, so counters that did not exist yet also count.
groups:
- name: lifeboat
  rules:
  - alert: LifeboatNotProtected
    # This and the next alert cover every finding of `lifeboat status`.
    expr: lifeboat_finding{severity="problem"}
    for: 15m
    labels: {severity: critical}
    annotations:
      summary: '{{ $labels.cluster }} is not protected in {{ $labels.repository }}: {{ $labels.kind }}'
      description: '`lifeboat status` shows the cause and what to do.'
  - alert: LifeboatNeedsAttention
    expr: lifeboat_finding{severity="warning"}
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.cluster }} needs attention in {{ $labels.repository }}: {{ $labels.kind }}'
      description: '`lifeboat status` shows the cause and what to do.'
  - alert: LifeboatNoBackup
    # Computed by the daemon from stale-after.
    expr: lifeboat_backup_stale == 1
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: 'No recent backup of {{ $labels.cluster }} in {{ $labels.repository }}'
      description: >-
        No backup has succeeded within stale-after (by default, two schedule intervals). Check
        lifeboat_backup_failures_total and the daemon's log for the cause; `lifeboat list` shows the
        existing backups.
  - alert: LifeboatEmptyRepository
    # Does not wait for stale-after, which starts again at each restart if there is no backup.
    expr: lifeboat_store_backups == 0
    for: 1h
    labels: {severity: critical}
    annotations:
      summary: '{{ $labels.repository }} has no backup of {{ $labels.cluster }}'
      description: >-
        No backup has ever succeeded, or all were deleted. Check `error` in /status, and send the
        daemon SIGUSR1 to back up now.
  - alert: LifeboatRevisionFell
    expr: lifeboat_backup_revision_fell == 1
    labels: {severity: critical}
    annotations:
      summary: '{{ $labels.cluster }} has lost data that {{ $labels.repository }} still has'
      description: >-
        The last point before the loss is kept. `lifeboat status` shows how to restore it or confirm the change.
  - alert: LifeboatIncludeMissing
    expr: lifeboat_backup_missing_includes > 0
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: 'The latest backup of {{ $labels.cluster }} in {{ $labels.repository }} lacks {{ $value }} included paths'
      description: >-
        Retention will delete the backups that have them. `lifeboat status` lists the paths. Restore
        them or correct `include`, then send the daemon SIGUSR1.
  - alert: LifeboatVolumeSnapshotNotReleased
    expr: lifeboat_volume_snapshot_release_failed > 0
    labels: {severity: warning}
    annotations:
      summary: 'The volume snapshot of {{ $labels.cluster }} was not released'
      description: >-
        It uses disk space, can slow etcd, and blocks the next backup. The log has the error of the
        `release` command. Correct it, then send the daemon SIGUSR1.
  - alert: LifeboatNewRepository
    expr: |
      round(increase(lifeboat_repositories_created_total[1h])) > 0
        or (lifeboat_repositories_created_total > 0 unless lifeboat_repositories_created_total offset 1h)
    labels: {severity: warning}
    annotations:
      summary: 'A new repository was created for {{ $labels.cluster }}: {{ $labels.repository }}'
      description: >-
        No repository existed at the configured location. If you expected one, check that the disk
        is mounted and the URL is correct.
  - alert: LifeboatNotRunning
    expr: up{job="lifeboat"} == 0
    for: 15m
    labels: {severity: critical}
    annotations:
      summary: 'Lifeboat on {{ $labels.instance }} is not responding'
      description: >-
        No other Lifeboat alert can fire while the daemon is down. Restart it; it then runs the
        latest missed backup.
  - alert: LifeboatNotScraped
    expr: absent(up{job="lifeboat"})
    for: 15m
    labels: {severity: critical}
    annotations:
      summary: Prometheus has no target in the job lifeboat
      description: No other Lifeboat alert can fire. Check the scrape configuration.
  - alert: LifeboatVerificationFailed
    expr: |
      round(increase(lifeboat_verification_damaged_backups_total[1d])) > 0
        or (lifeboat_verification_damaged_backups_total > 0 unless lifeboat_verification_damaged_backups_total offset 1d)
    labels: {severity: critical}
    annotations:
      summary: '{{ $value }} damaged backups of {{ $labels.cluster }} in {{ $labels.repository }}'
      description: >-
        These backups failed verification, and restores skip them. Check the storage backend, take a
        new backup, and run `lifeboat verify --all`.
  - alert: LifeboatVerificationStale
    # The interval is absent if `verify` is not configured.
    expr: |
      time() - lifeboat_verification_last_success_timestamp_seconds
        > clamp_min(lifeboat_verification_interval_seconds + 86400, 8 * 86400)
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: 'No successful verification of the backups of {{ $labels.cluster }} for {{ $value | humanizeDuration }}'
      description: >-
        Damaged backups may go unnoticed. Check the `verify` schedule in the configuration file.
  - alert: LifeboatNeverVerified
    # The daemon does not wait for the schedule with the first verification.
    expr: |
      (lifeboat_store_backups > 0 and lifeboat_verification_interval_seconds)
        unless lifeboat_verification_last_success_timestamp_seconds
    for: 2h
    labels: {severity: warning}
    annotations:
      summary: 'No backup of {{ $labels.cluster }} in {{ $labels.repository }} has ever passed verification'
      description: Check `error` in /status, and the daemon's log.
  - alert: LifeboatDrillStale
    # The interval is absent if `drill` is not configured. Change the 8 days to suit your policy.
    expr: |
      time() - lifeboat_drill_last_success_timestamp_seconds
        > clamp_min(lifeboat_drill_interval_seconds + 86400, 8 * 86400)
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: 'No successful restore drill of {{ $labels.cluster }} in {{ $labels.repository }} for {{ $value | humanizeDuration }}'
      description: Run `lifeboat status`, and check the daemon's log.
  - alert: LifeboatNeverDrilled
    # The daemon does not wait for the schedule with the first drill.
    expr: lifeboat_drill_interval_seconds unless lifeboat_drill_last_success_timestamp_seconds
    for: 1d
    labels: {severity: warning}
    annotations:
      summary: 'No restore drill of {{ $labels.cluster }} in {{ $labels.repository }} has ever passed'
      description: Run `lifeboat status`, and check the daemon's log.
  - alert: LifeboatDrillFailed
    # Without a schedule, no later drill would end the alert.
    expr: lifeboat_drill_failed == 1 and lifeboat_drill_interval_seconds
    labels: {severity: warning}
    annotations:
      summary: 'The last restore drill of {{ $labels.cluster }} in {{ $labels.repository }} failed'
      description: '`lifeboat status` shows the cause. Correct it, then run `lifeboat drill`.'
  - alert: LifeboatStoreUnreachable
    expr: lifeboat_store_up == 0
    for: 15m
    labels: {severity: critical}
    annotations:
      summary: 'Repository {{ $labels.repository }} of {{ $labels.cluster }} is unreachable'
      description: >-
        Backups and pruning cannot run in this repository. Other repositories are not affected.
  - alert: LifeboatFewBackups
    # The second condition excludes new clusters, which have few backups but have lost none.
    expr: |
      lifeboat_store_backups < lifeboat_retention_min_backups
        and lifeboat_store_backups < max_over_time(lifeboat_store_backups[7d:1h])
    for: 1d
    labels: {severity: warning}
    annotations:
      summary: 'Only {{ $value }} backups of {{ $labels.cluster }} remain in {{ $labels.repository }}'
      description: Retention never goes below min-backups, so something else deleted backups.
  - alert: LifeboatHookFails
    expr: |
      sum without (reason) (
        (lifeboat_hook_failures_total unless lifeboat_hook_failures_total offset 1h)
          or round(increase(lifeboat_hook_failures_total[1h]))
      ) > 0
    labels: {severity: warning}
    annotations:
      summary: 'Hook {{ $labels.hook }} failed for {{ $value }} events in the last hour'
      description: >-
        Hooks are numbered from 0 in the configuration file. The daemon's log has the events and the
        cause.
  - alert: LifeboatMembersDiffer
    expr: lifeboat_hashkv_differing_members > 0
    labels: {severity: critical}
    annotations:
      summary: '{{ $value }} members of {{ $labels.cluster }} have inconsistent data'
      description: >-
        The members' HashKV values differed during a backup. Run `lifeboat endpoint hashkv
        --cluster` to find the member that differs, and replace it instead of repairing it.
  - alert: LifeboatHistoryBehind
    # The timestamp is 0 if capture never started or history has no base, so this also fires then.
    expr: |
      time() - lifeboat_history_recoverable_until_timestamp_seconds > lifeboat_history_segment_age_seconds + 120
        unless lifeboat_history_base_queued == 1
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: 'The latest changes to {{ $labels.cluster }} in {{ $labels.repository }} cannot be restored'
      description: History is not being stored, or has no base backup. Check the daemon's log.
  - alert: LifeboatHistoryDamaged
    # Damage stays in the repository until it is pruned, so only new damage alerts, for one day.
    expr: |
      lifeboat_history_damaged_ranges - (lifeboat_history_damaged_ranges offset 1d or lifeboat_history_damaged_ranges * 0) > 0
        or round(increase(lifeboat_verification_damaged_ranges_total[1d])) > 0
        or (lifeboat_verification_damaged_ranges_total > 0 unless lifeboat_verification_damaged_ranges_total offset 1d)
    labels: {severity: critical}
    annotations:
      summary: 'The history of {{ $labels.cluster }} in {{ $labels.repository }} is damaged'
      description: >-
        Restores stop before the damaged range, and history capture takes a new base backup. Check
        the storage backend and run `lifeboat history status`.
  - alert: LifeboatHistoryGap
    # Gaps stay in the repository until they are pruned, so only new ones alert, for one day.
    expr: |
      lifeboat_history_holes > min_over_time(lifeboat_history_holes[1d])
        or (lifeboat_history_holes > 0 unless last_over_time(lifeboat_history_holes[1d] offset 1d))
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'The history of {{ $labels.cluster }} in {{ $labels.repository }} has a gap'
      description: >-
        Points in the gap cannot be restored. Run `lifeboat history status`, and `lifeboat history
        fill` while a member's WAL still has the missing revisions.
  - alert: LifeboatHistoryUnverified
    # The latest revisions are always unverified, so this checks that verification makes progress.
    # A daemon without the key cannot verify history.
    expr: |
      lifeboat_history_verified_revision == lifeboat_history_verified_revision offset 8d
        and lifeboat_history_unproved_revisions offset 8d > 0
        and lifeboat_history_unproved_revisions > 0
        unless lifeboat_verification_checksums_only == 1
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: 'No new history of {{ $labels.cluster }} in {{ $labels.repository }} was verified for eight days'
      description: >-
        Damaged history may go unnoticed. Schedule `verify` at least weekly, and run `lifeboat
        history status`.
