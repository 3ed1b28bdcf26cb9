# When each alert of the operator fires, and when it does not. rules.yaml is what the chart makes of its files/rules.yaml;
# tools/deploy/operator-install-check.sh makes it, and runs this.
rule_files: [rules.yaml]
evaluation_interval: 1m

tests:
# One release does not hide that another has stopped.
- interval: 1m
  input_series:
  - series: lifeboat_operator_leader{job="rest"}
    values: 1x60
  - series: lifeboat_operator_leader{job="shard-a"}
    values: 1x10 stale
  alert_rule_test:
  - {eval_time: 20m, alertname: LifeboatNoOperator}
  - eval_time: 30m
    alertname: LifeboatNoOperator
    exp_alerts:
    - exp_labels: {severity: critical, job: shard-a}
      exp_annotations:
        summary: 'No Lifeboat operator is active'
        description: >-
          No backups run and no other Lifeboat alert can fire until an operator is the leader.

# A hibernating cluster gets neither backups nor history.
- interval: 1m
  input_series:
  - series: lifeboat_schedule_hibernating{namespace="a", name="asleep"}
    values: 1x1600
  - series: lifeboat_schedule_last_success_timestamp_seconds{namespace="a", name="asleep"}
    values: 0x1600
  - series: lifeboat_history_recoverable_until_timestamp_seconds{namespace="a", name="asleep"}
    values: 0x1600
  - series: lifeboat_history_segment_age_seconds{namespace="a", name="asleep"}
    values: 10x1600
  alert_rule_test:
  - {eval_time: 26h, alertname: LifeboatScheduleStale}
  - {eval_time: 26h, alertname: LifeboatHistoryBehind}

# Schedules: one that never worked is as bad as one that works no more. 90000 s are 25 hours.
- interval: 1m
  input_series:
  - series: lifeboat_schedule_created_timestamp_seconds{namespace="a", name="never"}
    values: 0x1600
  - series: lifeboat_schedule_created_timestamp_seconds{namespace="a", name="works"}
    values: 0x1600
  - series: lifeboat_schedule_last_success_timestamp_seconds{namespace="a", name="works"}
    values: 0+60x1600
  - series: lifeboat_schedule_ready{namespace="a", name="works"}
    values: 1x1600
  - series: lifeboat_schedule_ready{namespace="a", name="odd"}
    values: 0x1600
  - series: lifeboat_schedule_revision_fallen{namespace="a", name="works"}
    values: 0x1600
  - series: lifeboat_schedule_revision_fallen{namespace="a", name="fell"}
    values: 0x20 1x1580
  - series: lifeboat_schedule_next_run_timestamp_seconds{namespace="a", name="works"}
    values: 600+60x1600
  - series: lifeboat_schedule_next_run_timestamp_seconds{namespace="a", name="late"}
    values: 600x1600
  alert_rule_test:
  - {eval_time: 24h, alertname: LifeboatScheduleStale}
  - eval_time: 26h
    alertname: LifeboatScheduleStale
    exp_alerts:
    - exp_labels: {severity: critical, namespace: a, name: never}
      exp_annotations:
        summary: 'No successful backup for schedule a/never in 1d 2h 0m 0s'
        description: >-
          Check `kubectl describe etcdbackupschedule` and the conditions of its EtcdBackups.
  - eval_time: 10m
    alertname: LifeboatScheduleNotFollowed
    exp_alerts:
    - exp_labels: {severity: critical, namespace: a, name: odd}
      exp_annotations:
        summary: 'Schedule a/odd is not producing backups'
        description: >-
          Its backups fail, are blocked or cannot be restored. The Ready condition has the cause.
  - {eval_time: 10m, alertname: LifeboatRevisionFallen}
  - eval_time: 40m
    alertname: LifeboatRevisionFallen
    exp_alerts:
    - exp_labels: {severity: critical, namespace: a, name: fell}
      exp_annotations:
        summary: 'The revision of schedule a/fell is below an earlier backup or earlier history'
        description: >-
          etcd may have been reinitialised or lost writes. Retention keeps the earlier backups;
          `kubectl describe etcdbackupschedule` names them.
  - {eval_time: 40m, alertname: LifeboatScheduleLate}
  - eval_time: 60m
    alertname: LifeboatScheduleLate
    exp_alerts:
    - exp_labels: {severity: warning, namespace: a, name: late}
      exp_annotations:
        summary: 'Schedule a/late was due 50m 0s ago'
        description: The operator is behind, or is waiting for a backup that has not finished.

# Failures: the first of a new counter counts (a), one after which it went well does not (b), old ones neither (c).
- interval: 1m
  input_series:
  - series: lifeboat_backups_total{namespace="n", cluster="a", store="s"}
    values: 0x200
  - series: lifeboat_backup_failures_total{namespace="n", cluster="a", store="s", reason="Cluster"}
    values: _x89 1x30
  - series: lifeboat_backups_total{namespace="n", cluster="b", store="s"}
    values: 0x95 1x105
  - series: lifeboat_backup_failures_total{namespace="n", cluster="b", store="s", reason="Cluster"}
    values: _x89 1x110
  - series: lifeboat_backups_total{namespace="n", cluster="c", store="s"}
    values: 3x200
  - series: lifeboat_backup_failures_total{namespace="n", cluster="c", store="s", reason="Cluster"}
    values: 2x200
  alert_rule_test:
  - {eval_time: 89m, alertname: LifeboatBackupFails}
  - eval_time: 100m
    alertname: LifeboatBackupFails
    exp_alerts:
    - exp_labels: {severity: warning, namespace: n, cluster: a, store: s, reason: Cluster}
      exp_annotations:
        summary: 'Backups of a to n/s are failing: Cluster'
        description: >-
          No attempt succeeded in the last hour. The EtcdBackup's Succeeded condition has the error.
  - {eval_time: 170m, alertname: LifeboatBackupFails}

# Stores and the operator itself.
- interval: 1m
  input_series:
  - series: lifeboat_store_up{namespace="n", name="down"}
    values: 0x60
  - series: lifeboat_store_up{namespace="n", name="up"}
    values: 1x60
  - series: lifeboat_store_key_fits{namespace="n", name="wrong"}
    values: 0x60
  - series: lifeboat_store_key_fits{namespace="n", name="right"}
    values: 1x60
  - series: lifeboat_operator_leader{pod="p"}
    values: 1x20 0x60
  - series: lifeboat_operator_watch_failures_total{kind="EtcdBackup"}
    values: 0+2x80
  - series: lifeboat_operator_reconciliation_failures_total{kind="BackupStore"}
    values: 0x80
  alert_rule_test:
  - {eval_time: 14m, alertname: LifeboatStoreUnreachable}
  - eval_time: 16m
    alertname: LifeboatStoreUnreachable
    exp_alerts:
    - exp_labels: {severity: critical, namespace: n, name: down}
      exp_annotations:
        summary: 'BackupStore n/down is unreachable or not writable'
        description: Check `kubectl describe backupstore` for the cause.
  - eval_time: 6m
    alertname: LifeboatStoreKeyUnfit
    exp_alerts:
    - exp_labels: {severity: critical, namespace: n, name: wrong}
      exp_annotations:
        summary: 'Backups in n/wrong cannot be decrypted with the configured private key'
        description: >-
          The private key matches none of the BackupStore's recipients. See the Decryptable
          condition.
  - {eval_time: 35m, alertname: LifeboatNoOperator}
  - eval_time: 37m
    alertname: LifeboatNoOperator
    exp_alerts:
    - exp_labels: {severity: critical}
      exp_annotations:
        summary: 'No Lifeboat operator is active'
        description: >-
          No backups run and no other Lifeboat alert can fire until an operator is the leader.
  - {eval_time: 30m, alertname: LifeboatObjectsNotFollowed}
  - eval_time: 40m
    alertname: LifeboatObjectsNotFollowed
    exp_alerts:
    - exp_labels: {severity: warning, kind: EtcdBackup}
      exp_annotations:
        summary: 'The operator cannot watch or reconcile EtcdBackup objects'
        description: Check the operator's log for the objects and the cause.

# History is behind where it never began or has stopped, but not where segments are merely long. New damage alerts for a day.
- interval: 1m
  input_series:
  - series: lifeboat_history_recoverable_until_timestamp_seconds{namespace="a", name="never"}
    values: 0x30
  - series: lifeboat_history_segment_age_seconds{namespace="a", name="never"}
    values: 10x30
  - series: lifeboat_history_recoverable_until_timestamp_seconds{namespace="a", name="stopped"}
    values: 0+60x10 600x20
  - series: lifeboat_history_segment_age_seconds{namespace="a", name="stopped"}
    values: 10x30
  - series: lifeboat_history_recoverable_until_timestamp_seconds{namespace="a", name="long"}
    values: -300+60x30
  - series: lifeboat_history_segment_age_seconds{namespace="a", name="long"}
    values: 300x30
  - series: lifeboat_history_damaged_ranges{namespace="a", name="long"}
    values: 0x10 1x1500
  alert_rule_test:
  - {eval_time: 7m, alertname: LifeboatHistoryBehind}
  - eval_time: 20m
    alertname: LifeboatHistoryBehind
    exp_alerts:
    - exp_labels: {severity: critical, namespace: a, name: never}
      exp_annotations:
        summary: 'The latest changes for schedule a/never cannot be restored'
        description: >-
          History is not being stored, or has no base backup. Check the schedule's Recording
          condition.
    - exp_labels: {severity: critical, namespace: a, name: stopped}
      exp_annotations:
        summary: 'The latest changes for schedule a/stopped cannot be restored'
        description: >-
          History is not being stored, or has no base backup. Check the schedule's Recording
          condition.
  - {eval_time: 9m, alertname: LifeboatHistoryDamaged}
  - eval_time: 20m
    alertname: LifeboatHistoryDamaged
    exp_alerts:
    - exp_labels: {severity: critical, namespace: a, name: long}
      exp_annotations:
        summary: 'The history of schedule a/long is damaged'
        description: >-
          Restores stop before the damaged range, and history capture takes a new base backup. Check
          the storage backend and run `lifeboat history status`.
  - {eval_time: 25h, alertname: LifeboatHistoryDamaged}

# A new gap alerts for a day, also if it is there at the first scrape or an older one was just pruned.
- interval: 1m
  input_series:
  - series: lifeboat_history_holes{namespace="a", name="first"}
    values: _x3100 1x900
  - series: lifeboat_history_holes{namespace="a", name="new"}
    values: 1x3000 0x100 1x900
  - series: lifeboat_history_holes{namespace="a", name="old"}
    values: 1x1650 _x100 1x2250
  alert_rule_test:
  - {eval_time: 50h, alertname: LifeboatHistoryGap}
  - eval_time: 52h
    alertname: LifeboatHistoryGap
    exp_alerts:
    - exp_labels: {severity: warning, namespace: a, name: first}
      exp_annotations:
        summary: 'The history of schedule a/first has a gap'
        description: >-
          Points in the gap cannot be restored. Run `lifeboat history status`, and `lifeboat history
          fill` while a member's WAL still has the missing revisions.
    - exp_labels: {severity: warning, namespace: a, name: new}
      exp_annotations:
        summary: 'The history of schedule a/new has a gap'
        description: >-
          Points in the gap cannot be restored. Run `lifeboat history status`, and `lifeboat history
          fill` while a member's WAL still has the missing revisions.

# A restore drill that never passed counts from when it was enabled.
- interval: 5m
  input_series:
  - series: lifeboat_drill_enabled_timestamp_seconds{namespace="a", name="never"}
    values: 0x2600
  - series: lifeboat_drill_enabled_timestamp_seconds{namespace="a", name="works"}
    values: 0x2600
  - series: lifeboat_drill_last_success_timestamp_seconds{namespace="a", name="works"}
    values: 0+300x2600
  - series: lifeboat_drill_last_success_timestamp_seconds{namespace="a", name="stopped"}
    values: 3600x2600
  - series: lifeboat_drill_failed{namespace="a", name="works"}
    values: 0x10
  - series: lifeboat_drill_failed{namespace="a", name="never"}
    values: 1x10
  alert_rule_test:
  - {eval_time: 8d, alertname: LifeboatDrillStale}
  - eval_time: 8d3h
    alertname: LifeboatDrillStale
    exp_alerts:
    - exp_labels: {severity: warning, namespace: a, name: never}
      exp_annotations:
        summary: 'No successful restore drill for schedule a/never in 8d 3h 0m 0s'
        description: Check spec.drill and the schedule's DrillPassed condition.
    - exp_labels: {severity: warning, namespace: a, name: stopped}
      exp_annotations:
        summary: 'No successful restore drill for schedule a/stopped in 8d 2h 0m 0s'
        description: Check spec.drill and the schedule's DrillPassed condition.
  - eval_time: 10m
    alertname: LifeboatDrillFailed
    exp_alerts:
    - exp_labels: {severity: warning, namespace: a, name: never}
      exp_annotations:
        summary: 'The last restore drill of schedule a/never failed'
        description: The schedule's DrillPassed condition has the cause.

# A verification that never passed counts from when it was enabled.
- interval: 5m
  input_series:
  - series: lifeboat_verification_enabled_timestamp_seconds{namespace="a", name="never"}
    values: 0x2600
  - series: lifeboat_verification_enabled_timestamp_seconds{namespace="a", name="works"}
    values: 0x2600
  - series: lifeboat_verification_last_success_timestamp_seconds{namespace="a", name="works"}
    values: 0+300x2600
  - series: lifeboat_verification_last_success_timestamp_seconds{namespace="a", name="stopped"}
    values: 3600x2600
  - series: lifeboat_verification_failed{namespace="a", name="works"}
    values: 0x10
  - series: lifeboat_verification_failed{namespace="a", name="never"}
    values: 1x10
  alert_rule_test:
  - {eval_time: 8d, alertname: LifeboatVerificationStale}
  - eval_time: 8d3h
    alertname: LifeboatVerificationStale
    exp_alerts:
    - exp_labels: {severity: warning, namespace: a, name: never}
      exp_annotations:
        summary: 'No successful verification for schedule a/never in 8d 3h 0m 0s'
        description: Check spec.verify and the schedule's VerificationPassed condition.
    - exp_labels: {severity: warning, namespace: a, name: stopped}
      exp_annotations:
        summary: 'No successful verification for schedule a/stopped in 8d 2h 0m 0s'
        description: Check spec.verify and the schedule's VerificationPassed condition.
  - eval_time: 10m
    alertname: LifeboatVerificationFailed
    exp_alerts:
    - exp_labels: {severity: warning, namespace: a, name: never}
      exp_annotations:
        summary: 'The last verification of schedule a/never failed'
        description: The schedule's VerificationPassed condition has the cause.

# Retention, shared cluster names and missing keys.
- interval: 1m
  input_series:
  - series: lifeboat_schedule_retention_failed{namespace="a", name="broken"}
    values: 1x60
  - series: lifeboat_schedule_retention_failed{namespace="a", name="fixed"}
    values: 1x2 0x58
  - series: lifeboat_schedule_cluster_name_shared{namespace="a", name="broken"}
    values: 1x60
  - series: lifeboat_schedule_cluster_name_shared{namespace="a", name="fixed"}
    values: 1x2 0x58
  - series: lifeboat_store_key_missing{namespace="a", name="broken"}
    values: 1x60
  - series: lifeboat_store_key_missing{namespace="a", name="fixed"}
    values: 1x2 0x58
  alert_rule_test:
  - {eval_time: 29m, alertname: LifeboatRetentionFailing}
  - eval_time: 31m
    alertname: LifeboatRetentionFailing
    exp_alerts:
    - exp_labels: {severity: warning, namespace: a, name: broken}
      exp_annotations:
        summary: 'Retention of schedule a/broken is failing'
        description: Old backups are not deleted. The schedule's Retained condition has the cause.
  - {eval_time: 4m, alertname: LifeboatClusterNameShared}
  - eval_time: 6m
    alertname: LifeboatClusterNameShared
    exp_alerts:
    - exp_labels: {severity: warning, namespace: a, name: broken}
      exp_annotations:
        summary: 'Schedule a/broken shares its cluster name with another cluster'
        description: Nothing is pruned. See the schedule's ClusterNameShared condition.
  - {eval_time: 4m, alertname: LifeboatStoreKeyMissing}
  - eval_time: 6m
    alertname: LifeboatStoreKeyMissing
    exp_alerts:
    - exp_labels: {severity: critical, namespace: a, name: broken}
      exp_annotations:
        summary: 'The private key of BackupStore a/broken is missing'
        description: Backups continue, but restores fail. See the Decryptable condition.

- interval: 1m
  input_series:
  - series: lifeboat_schedule_finding{namespace="a", name="s", kind="any_kind", severity="problem"}
    values: 1x30 stale
  - series: lifeboat_schedule_finding{namespace="a", name="s", kind="key_loss", severity="warning"}
    values: 1x30 stale
  alert_rule_test:
  - {eval_time: 10m, alertname: LifeboatScheduleNotProtected}
  - eval_time: 20m
    alertname: LifeboatScheduleNotProtected
    exp_alerts:
    - exp_labels: {severity: critical, namespace: a, name: s, kind: any_kind}
      exp_annotations:
        summary: 'The cluster of schedule a/s is not protected: any_kind'
        description: The schedule's Protected condition has the cause.
  - {eval_time: 40m, alertname: LifeboatScheduleNotProtected}
  - {eval_time: 10m, alertname: LifeboatScheduleNeedsAttention}
  - eval_time: 20m
    alertname: LifeboatScheduleNeedsAttention
    exp_alerts:
    - exp_labels: {severity: warning, namespace: a, name: s, kind: key_loss}
      exp_annotations:
        summary: 'Schedule a/s needs attention: key_loss'
        description: The schedule's Protected condition has the cause.
  - {eval_time: 40m, alertname: LifeboatScheduleNeedsAttention}
