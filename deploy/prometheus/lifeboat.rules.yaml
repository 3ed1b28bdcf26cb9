# Alerts for clusters that Lifeboat backs up. Every series has the labels cluster and repository where it is about both.
# lifeboat.rules.test.yaml shows when each fires and when it does not: promtool test rules lifeboat.rules.test.yaml
#
# Counters are compared with what they were, and with nothing where they did not exist: one that is born with its first
# event would never increase() otherwise.
groups:
- name: lifeboat
  rules:
  - alert: LifeboatNoBackup
    # The daemon's own judgement: no success in two periods of the schedule, or in what stale-after says.
    expr: lifeboat_backup_stale == 1
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: 'No new backup of {{ $labels.cluster }} in {{ $labels.repository }}'
      description: >-
        None was made in two periods of the schedule. `lifeboat list` shows what there is; lifeboat_backup_failures_total
        and the daemon's log say why runs fail.
  - alert: LifeboatRevisionFell
    # An etcd's revision only rises. Retention keeps the older backups meanwhile.
    expr: lifeboat_backup_revision_fell == 1
    labels: {severity: critical}
    annotations:
      summary: 'The newest backup of {{ $labels.cluster }} in {{ $labels.repository }} has older data than one before'
      description: >-
        The cluster began anew, empty or from an old copy, or a member that is cut off was backed up. Compare it with
        `lifeboat list` before anything else: older backups may hold what the cluster has lost. They are kept.
  - alert: LifeboatNewRepository
    expr: lifeboat_repositories_created_total - (lifeboat_repositories_created_total offset 1h or lifeboat_repositories_created_total * 0) > 0
    labels: {severity: warning}
    annotations:
      summary: 'A new repository was made for {{ $labels.cluster }}: {{ $labels.repository }}'
      description: >-
        There was none where the settings point to. If there should have been one, a disk is not mounted, or the settings
        name another place.
  - alert: LifeboatNotRunning
    expr: up{job="lifeboat"} == 0
    for: 15m
    labels: {severity: critical}
    annotations:
      summary: 'Lifeboat on {{ $labels.instance }} does not answer'
      description: No other alert can fire while it does not. Start it again; a missed run is made up once.
  - alert: LifeboatVerificationFailed
    expr: |
      lifeboat_verification_damaged_backups_total
        - (lifeboat_verification_damaged_backups_total offset 1d or lifeboat_verification_damaged_backups_total * 0) > 0
    labels: {severity: critical}
    annotations:
      summary: '{{ $value }} damaged backups of {{ $labels.cluster }} in {{ $labels.repository }}'
      description: >-
        Read back, they are not what was written. Restore skips them. Look at the store, make a new backup, and run
        `lifeboat verify --all`.
  - alert: LifeboatVerificationStale
    expr: time() - lifeboat_verification_last_success_timestamp_seconds > 8 * 86400
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: 'Backups of {{ $labels.cluster }} were not found sound for {{ $value | humanizeDuration }}'
      description: A backup that nobody reads back is a hope. See the verification schedule in the settings.
  - alert: LifeboatStoreUnreachable
    expr: lifeboat_store_up == 0
    for: 15m
    labels: {severity: critical}
    annotations:
      summary: 'Repository {{ $labels.repository }} of {{ $labels.cluster }} cannot be reached'
      description: Neither backups nor clearing up happen there. Other repositories go on.
  - alert: LifeboatFewBackups
    # Retention never goes below its floor (min-backups): that fewer are left than it, and than there were, means that
    # they were lost. A new cluster has few, and loses none.
    expr: |
      lifeboat_store_backups < lifeboat_retention_min_backups
        and lifeboat_store_backups < max_over_time(lifeboat_store_backups[7d:1h])
    for: 1d
    labels: {severity: warning}
    annotations:
      summary: '{{ $value }} backups of {{ $labels.cluster }} are left in {{ $labels.repository }}'
      description: Retention alone does not go below min-backups. Somebody or something else deleted them.
  - alert: LifeboatHookFails
    expr: |
      sum without (reason) (lifeboat_hook_failures_total)
        - (sum without (reason) (lifeboat_hook_failures_total offset 1h)
          or sum without (reason) (lifeboat_hook_failures_total) * 0) > 0
    labels: {severity: warning}
    annotations:
      summary: '{{ $value }} events did not reach hook {{ $labels.hook }} of the settings within an hour'
      description: Hooks are counted from 0. What they should have told is in the daemon's log, and why they failed.
  - alert: LifeboatMembersDiffer
    expr: lifeboat_hashkv_differing_members > 0
    labels: {severity: critical}
    annotations:
      summary: '{{ $value }} members of {{ $labels.cluster }} hold other data than the rest'
      description: >-
        Members of one etcd cluster disagreed on a revision when it was backed up. `lifeboat endpoint hashkv --cluster`
        shows which; a member that differs is replaced, not repaired.
  - alert: LifeboatHistoryBehind
    # The time is 0 where the capture never began or history has no base, so that fires as well.
    expr: time() - lifeboat_history_recoverable_until_timestamp_seconds > lifeboat_history_segment_age_seconds + 120
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: 'The newest changes of {{ $labels.cluster }} in {{ $labels.repository }} cannot be restored'
      description: History is not stored, or has no base. The daemon's log says why.
  - alert: LifeboatHistoryDamaged
    # Damage stays in the repository until it is pruned, so only what is new alerts, for a day.
    expr: |
      lifeboat_history_damaged_ranges - (lifeboat_history_damaged_ranges offset 1d or lifeboat_history_damaged_ranges * 0) > 0
        or lifeboat_verification_damaged_ranges_total
          - (lifeboat_verification_damaged_ranges_total offset 1d or lifeboat_verification_damaged_ranges_total * 0) > 0
    labels: {severity: critical}
    annotations:
      summary: 'The history of {{ $labels.cluster }} in {{ $labels.repository }} is damaged'
      description: Restores stop before the damage, and the capture makes a new base. Look at the store, and at `lifeboat history status`.
