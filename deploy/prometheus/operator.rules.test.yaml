# When each alert of the operator fires, and when it does not. rules.yaml is what the chart makes of its files/rules.yaml;
# tools/operator-install-check.sh makes it, and runs this.
rule_files: [rules.yaml]
evaluation_interval: 1m

tests:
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
        summary: No backup of schedule a/never for 1d 2h 0m 0s
        description: '`kubectl describe etcdbackupschedule` and the conditions of its EtcdBackups say why.'
  - eval_time: 10m
    alertname: LifeboatScheduleNotFollowed
    exp_alerts:
    - exp_labels: {severity: critical, namespace: a, name: odd}
      exp_annotations:
        summary: Schedule a/odd makes no backups
        description: 'Its spec or its store does not allow it, or its last backup failed: `kubectl describe etcdbackupschedule` says why.'
  - {eval_time: 10m, alertname: LifeboatRevisionFallen}
  - eval_time: 40m
    alertname: LifeboatRevisionFallen
    exp_alerts:
    - exp_labels: {severity: critical, namespace: a, name: fell}
      exp_annotations:
        summary: The newest backup of schedule a/fell has older data than one before it
        description: 'etcd may have begun anew, or lost writes. Retention keeps the earlier backups: `kubectl describe etcdbackupschedule` names them.'
  - {eval_time: 40m, alertname: LifeboatScheduleLate}
  - eval_time: 60m
    alertname: LifeboatScheduleLate
    exp_alerts:
    - exp_labels: {severity: warning, namespace: a, name: late}
      exp_annotations:
        summary: Schedule a/late was due 50m 0s ago
        description: The operator is behind, or waits for a backup that does not end.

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
        summary: 'Backups of a into n/s fail: Cluster'
        description: No attempt of the last hour was better. The EtcdBackup's condition has the message.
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
        summary: BackupStore n/down is not reachable, or not writable
        description: '`kubectl describe backupstore` says why.'
  - eval_time: 6m
    alertname: LifeboatStoreKeyUnfit
    exp_alerts:
    - exp_labels: {severity: critical, namespace: n, name: wrong}
      exp_annotations:
        summary: Backups into n/wrong cannot be decrypted with the private key that is there
        description: Its recipients and its private key do not belong together. The condition Decryptable names both.
  - {eval_time: 35m, alertname: LifeboatNoOperator}
  - eval_time: 37m
    alertname: LifeboatNoOperator
    exp_alerts:
    - exp_labels: {severity: critical}
      exp_annotations:
        summary: No Lifeboat operator is at work
        description: No other alert can fire while there is none, and no backup is made.
  - {eval_time: 30m, alertname: LifeboatObjectsNotFollowed}
  - eval_time: 40m
    alertname: LifeboatObjectsNotFollowed
    exp_alerts:
    - exp_labels: {severity: warning, kind: EtcdBackup}
      exp_annotations:
        summary: Objects of kind EtcdBackup cannot be followed
        description: The operator's log names them, and the reason.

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
        summary: The newest changes of schedule a/never cannot be restored
        description: History is not stored, or has no base. The schedule's condition Recording says why.
    - exp_labels: {severity: critical, namespace: a, name: stopped}
      exp_annotations:
        summary: The newest changes of schedule a/stopped cannot be restored
        description: History is not stored, or has no base. The schedule's condition Recording says why.
  - {eval_time: 9m, alertname: LifeboatHistoryDamaged}
  - eval_time: 20m
    alertname: LifeboatHistoryDamaged
    exp_alerts:
    - exp_labels: {severity: critical, namespace: a, name: long}
      exp_annotations:
        summary: The history of schedule a/long is damaged
        description: Restores stop before the damage, and the capture makes a new base. Look at the store, and at `lifeboat history status`.
  - {eval_time: 25h, alertname: LifeboatHistoryDamaged}
