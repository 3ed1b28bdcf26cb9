# Operator alerts. STALE_AFTER is prometheusRule.staleAfterSeconds, and NO_DRILL_DAYS is
# prometheusRule.drillStaleAfterDays. Tests: deploy/prometheus/operator.rules.test.yaml.
#
# increase() misses a counter's first event, so counters that did not exist an hour ago also count.
groups:
- name: lifeboat-operator
  rules:
  - alert: LifeboatScheduleNotProtected
    # This and the next alert cover every finding of `lifeboat status`.
    expr: lifeboat_schedule_finding{severity="problem"}
    for: 15m
    labels: {severity: critical}
    annotations:
      summary: 'The cluster of schedule {{ $labels.namespace }}/{{ $labels.name }} is not protected: {{ $labels.kind }}'
      description: The schedule's Protected condition has the cause.
  - alert: LifeboatScheduleNeedsAttention
    expr: lifeboat_schedule_finding{severity="warning"}
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: 'Schedule {{ $labels.namespace }}/{{ $labels.name }} needs attention: {{ $labels.kind }}'
      description: The schedule's Protected condition has the cause.
  - alert: LifeboatScheduleStale
    expr: |
      time() - (lifeboat_schedule_last_success_timestamp_seconds or lifeboat_schedule_created_timestamp_seconds)
        > STALE_AFTER
        unless on (namespace, name) lifeboat_schedule_hibernating == 1
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: 'No successful backup for schedule {{ $labels.namespace }}/{{ $labels.name }} in {{ $value | humanizeDuration }}'
      description: >-
        Check `kubectl describe etcdbackupschedule` and the conditions of its EtcdBackups.
  - alert: LifeboatScheduleNotFollowed
    expr: lifeboat_schedule_ready == 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: 'Schedule {{ $labels.namespace }}/{{ $labels.name }} is not producing backups'
      description: >-
        Its backups fail, are blocked or cannot be restored. The Ready condition has the cause.
  - alert: LifeboatRevisionFallen
    expr: lifeboat_schedule_revision_fallen == 1
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: 'The revision of schedule {{ $labels.namespace }}/{{ $labels.name }} is below an earlier backup or earlier history'
      description: >-
        etcd may have been reinitialised or lost writes. Retention keeps the earlier backups;
        `kubectl describe etcdbackupschedule` names them.
  - alert: LifeboatRetentionFailing
    expr: lifeboat_schedule_retention_failed == 1
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: 'Retention of schedule {{ $labels.namespace }}/{{ $labels.name }} is failing'
      description: Old backups are not deleted. The schedule's Retained condition has the cause.
  - alert: LifeboatClusterNameShared
    expr: lifeboat_schedule_cluster_name_shared == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'Schedule {{ $labels.namespace }}/{{ $labels.name }} shares its cluster name with another cluster'
      description: Nothing is pruned. See the schedule's ClusterNameShared condition.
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
      summary: 'Backups of {{ $labels.cluster }} to {{ $labels.namespace }}/{{ $labels.store }} are failing: {{ $labels.reason }}'
      description: >-
        No attempt succeeded in the last hour. The EtcdBackup's Succeeded condition has the error.
  - alert: LifeboatScheduleLate
    expr: time() - lifeboat_schedule_next_run_timestamp_seconds > 1800
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'Schedule {{ $labels.namespace }}/{{ $labels.name }} was due {{ $value | humanizeDuration }} ago'
      description: The operator is behind, or is waiting for a backup that has not finished.
  - alert: LifeboatDrillFailed
    expr: lifeboat_drill_failed == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'The last restore drill of schedule {{ $labels.namespace }}/{{ $labels.name }} failed'
      description: The schedule's DrillPassed condition has the cause.
  - alert: LifeboatDrillStale
    expr: |
      time() - (lifeboat_drill_last_success_timestamp_seconds or lifeboat_drill_enabled_timestamp_seconds)
        > NO_DRILL_DAYS * 86400
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: 'No successful restore drill for schedule {{ $labels.namespace }}/{{ $labels.name }} in {{ $value | humanizeDuration }}'
      description: Check spec.drill and the schedule's DrillPassed condition.
  - alert: LifeboatVerificationFailed
    expr: lifeboat_verification_failed == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: 'The last verification of schedule {{ $labels.namespace }}/{{ $labels.name }} failed'
      description: The schedule's VerificationPassed condition has the cause.
  - alert: LifeboatVerificationStale
    expr: |
      time() - (lifeboat_verification_last_success_timestamp_seconds or lifeboat_verification_enabled_timestamp_seconds)
        > NO_DRILL_DAYS * 86400
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: 'No successful verification for schedule {{ $labels.namespace }}/{{ $labels.name }} in {{ $value | humanizeDuration }}'
      description: Check spec.verify and the schedule's VerificationPassed condition.
  - alert: LifeboatStoreUnreachable
    expr: lifeboat_store_up == 0
    for: 15m
    labels: {severity: critical}
    annotations:
      summary: 'BackupStore {{ $labels.namespace }}/{{ $labels.name }} is unreachable or not writable'
      description: Check `kubectl describe backupstore` for the cause.
  - alert: LifeboatStoreKeyUnfit
    expr: lifeboat_store_key_fits == 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: 'Backups in {{ $labels.namespace }}/{{ $labels.name }} cannot be decrypted with the configured private key'
      description: >-
        The private key matches none of the BackupStore's recipients. See the Decryptable condition.
  - alert: LifeboatStoreKeyMissing
    expr: lifeboat_store_key_missing == 1
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: 'The private key of BackupStore {{ $labels.namespace }}/{{ $labels.name }} is missing'
      description: Backups continue, but restores fail. See the Decryptable condition.
  - alert: LifeboatNoOperator
        # The second part is for one of several releases that divide a fleet.
    expr: |
      (sum(lifeboat_operator_leader) or vector(0)) < 1
        or (max by (job) (max_over_time(lifeboat_operator_leader[1d]))
          unless on (job) lifeboat_operator_leader == 1
          and on () lifeboat_operator_leader == 1)
    for: 15m
    labels: {severity: critical}
    annotations:
      summary: 'No Lifeboat operator is active'
      description: >-
        No backups run and no other Lifeboat alert can fire until an operator is the leader.
  - alert: LifeboatObjectsNotFollowed
    expr: |
      rate(lifeboat_operator_reconciliation_failures_total[15m]) > 0
        or rate(lifeboat_operator_watch_failures_total[15m]) > 0
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: 'The operator cannot watch or reconcile {{ $labels.kind }} objects'
      description: Check the operator's log for the objects and the cause.
  - alert: LifeboatHistoryBehind
    # The timestamp is 0 if capture never started or history has no base, so this also fires then.
    expr: |
      time() - lifeboat_history_recoverable_until_timestamp_seconds > lifeboat_history_segment_age_seconds + 120
        unless on (namespace, name) lifeboat_schedule_hibernating == 1
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: 'The latest changes for schedule {{ $labels.namespace }}/{{ $labels.name }} cannot be restored'
      description: >-
        History is not being stored, or has no base backup. Check the schedule's Recording
        condition.
  - alert: LifeboatHistoryDamaged
    # Damage stays in the repository until it is pruned, so only new damage alerts, for one day.
    expr: |
      lifeboat_history_damaged_ranges - (lifeboat_history_damaged_ranges offset 1d or lifeboat_history_damaged_ranges * 0) > 0
    labels: {severity: critical}
    annotations:
      summary: 'The history of schedule {{ $labels.namespace }}/{{ $labels.name }} is damaged'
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
      summary: 'The history of schedule {{ $labels.namespace }}/{{ $labels.name }} has a gap'
      description: >-
        Points in the gap cannot be restored. Run `lifeboat history status`, and `lifeboat history
        fill` while a member's WAL still has the missing revisions.
