# Alerts of the operator. STALE_AFTER is prometheusRule.staleAfterSeconds. When each fires:
# deploy/prometheus/operator.rules.test.yaml.
#
# A counter that is born with its first event never increase()s: one that was not there an hour ago counts as well.
groups:
- name: lifeboat-operator
  rules:
  - alert: LifeboatScheduleStale
    expr: |
      time() - (lifeboat_schedule_last_success_timestamp_seconds or lifeboat_schedule_created_timestamp_seconds)
        > STALE_AFTER
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: 'No backup of schedule {{ $labels.namespace }}/{{ $labels.name }} for {{ $value | humanizeDuration }}'
      description: '`kubectl describe etcdbackupschedule` and the conditions of its EtcdBackups say why.'
  - alert: LifeboatScheduleNotFollowed
    expr: lifeboat_schedule_ready == 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: 'Schedule {{ $labels.namespace }}/{{ $labels.name }} makes no backups'
      description: 'Its spec or its store does not allow it, or its last backup failed: `kubectl describe etcdbackupschedule` says why.'
  - alert: LifeboatRevisionFallen
    expr: lifeboat_schedule_revision_fallen == 1
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: 'The newest backup of schedule {{ $labels.namespace }}/{{ $labels.name }} has older data than one before it'
      description: 'etcd may have begun anew, or lost writes. Retention keeps the earlier backups: `kubectl describe etcdbackupschedule` names them.'
  - alert: LifeboatBackupFails
    expr: |
      (increase(lifeboat_backup_failures_total[1h]) > 0
          or (lifeboat_backup_failures_total unless lifeboat_backup_failures_total offset 1h) > 0)
        unless on (namespace, cluster, store)
          (increase(lifeboat_backups_total[1h]) > 0
            or (lifeboat_backups_total unless lifeboat_backups_total offset 1h) > 0)
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'Backups of {{ $labels.cluster }} into {{ $labels.namespace }}/{{ $labels.store }} fail: {{ $labels.reason }}'
      description: No attempt of the last hour was better. The EtcdBackup's condition has the message.
  - alert: LifeboatScheduleLate
    expr: time() - lifeboat_schedule_next_run_timestamp_seconds > 1800
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'Schedule {{ $labels.namespace }}/{{ $labels.name }} was due {{ $value | humanizeDuration }} ago'
      description: The operator is behind, or waits for a backup that does not end.
  - alert: LifeboatStoreUnreachable
    expr: lifeboat_store_up == 0
    for: 15m
    labels: {severity: critical}
    annotations:
      summary: 'BackupStore {{ $labels.namespace }}/{{ $labels.name }} is not reachable, or not writable'
      description: '`kubectl describe backupstore` says why.'
  - alert: LifeboatStoreKeyUnfit
    expr: lifeboat_store_key_fits == 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: 'Backups into {{ $labels.namespace }}/{{ $labels.name }} cannot be decrypted with the private key that is there'
      description: Its recipients and its private key do not belong together. The condition Decryptable names both.
  - alert: LifeboatNoOperator
    expr: (sum(lifeboat_operator_leader) or vector(0)) < 1
    for: 15m
    labels: {severity: critical}
    annotations:
      summary: No Lifeboat operator is at work
      description: No other alert can fire while there is none, and no backup is made.
  - alert: LifeboatObjectsNotFollowed
    expr: |
      rate(lifeboat_operator_reconciliation_failures_total[15m]) > 0
        or rate(lifeboat_operator_watch_failures_total[15m]) > 0
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: 'Objects of kind {{ $labels.kind }} cannot be followed'
      description: The operator's log names them, and the reason.
  - alert: LifeboatHistoryBehind
    # The time is 0 where the capture never began or history has no base, so that fires as well.
    expr: time() - lifeboat_history_recoverable_until_timestamp_seconds > lifeboat_history_segment_age_seconds + 120
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: 'The newest changes of schedule {{ $labels.namespace }}/{{ $labels.name }} cannot be restored'
      description: History is not stored, or has no base. The schedule's condition Recording says why.
  - alert: LifeboatHistoryDamaged
    # Damage stays in the repository until it is pruned, so only what is new alerts, for a day.
    expr: |
      lifeboat_history_damaged_ranges - (lifeboat_history_damaged_ranges offset 1d or lifeboat_history_damaged_ranges * 0) > 0
    labels: {severity: critical}
    annotations:
      summary: 'The history of schedule {{ $labels.namespace }}/{{ $labels.name }} is damaged'
      description: Restores stop before the damage, and the capture makes a new base. Look at the store, and at `lifeboat history status`.
