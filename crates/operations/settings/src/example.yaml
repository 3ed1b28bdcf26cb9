# /etc/lifeboat/lifeboat.yaml: read by `lifeboat serve`, and by other commands without --repo.
# Test it with `sudo lifeboat config check`. The daemon reloads it on SIGHUP.
# Commented-out settings are optional.
# Passwords, tokens and private keys are always read from separate files.

clusters:
  - name: prod
    endpoints: [https://10.0.0.1:2379, https://10.0.0.2:2379, https://10.0.0.3:2379]
    tls:
      ca: /etc/kubernetes/pki/etcd/ca.crt
      cert: /etc/kubernetes/pki/etcd/healthcheck-client.crt
      key: /etc/kubernetes/pki/etcd/healthcheck-client.key
      # server-name: etcd.example.com
      # insecure-skip-verify: true
    # If etcd authentication is enabled:
    # user: backup
    # password-file: /etc/lifeboat/etcd-password
    repositories: [disk, bucket]
    schedule: "0 */2 * * *"        # minute, hour, day, month, weekday (UTC); or "@every 2h"
    history: true                  # continuous backup, for point-in-time recovery
    verify: "30 4 * * *"           # uses `identities` (below) for encrypted backups
    # The long forms of these three have more settings:
    # schedule:
    #   cron: "0 */2 * * *"
    #   time-zone: Europe/Berlin
    #   jitter: 2m                 # spread out start times
    #   catch-up: false            # skip backups missed during downtime
    # history:
    #   repository: bucket         # instead of all repositories
    #   segment-age: 10s           # maximum upload delay (RPO)
    #   fill-from: /var/lib/etcd   # fill gaps from a local member's WAL
    # verify:
    #   cron: "30 4 * * *"
    #   time-zone: Europe/Berlin
    #   sample: 1/7                # verify every backup once a week
    # Read backups from a volume snapshot (LVM, ZFS, btrfs, cloud disk) instead of etcd.
    # volume-snapshot:
    #   create: [/usr/local/sbin/etcd-volume, create]
    #   release: [/usr/local/sbin/etcd-volume, release]  # must be idempotent
    #   data-dir: /mnt/etcd-snapshot
    # Restore drills start a scratch etcd on a backup, and measure the recovery time.
    # drill:
    #   schedule: "0 5 * * 0"
    #   at: random                 # or latest
    #   best-effort: true          # skip it without an alarm if it cannot run harmlessly
    #   etcd: /usr/local/bin/etcd  # of the cluster's version
    #   kube-apiserver: /usr/local/bin/kube-apiserver
    include:                       # other files needed for a restore
      - /etc/kubernetes/pki
      - /etc/kubernetes/manifests
    # include-unencrypted: true    # allow in repositories without recipients
    # discover-files: true         # follow the control plane's files on this host
    # keys-kept-elsewhere: true    # the Kubernetes encryption keys are not included
    # hash-mismatch: fail          # fail the backup if members' data differs
    # stale-after: 5h
    # heartbeat-file: /etc/lifeboat/heartbeat-url
    # prune: false
    # retention:                   # overrides the repositories' retention
    #   keep-last: 10

# Settings for every cluster that does not have its own:
# defaults:
#   repositories: [bucket]
#   schedule: {cron: "0 */2 * * *", jitter: 1h}
#   history: true

repositories:
  - name: disk
    url: /var/lib/lifeboat/backups # elsewhere, the service needs ReadWritePaths=
    recipients:                    # public keys (age1…); create one with `age-keygen`
      - YOUR-PUBLIC-KEY
    # Private keys. Without them, `verify` checks only the stored checksums of
    # encrypted backups.
    identities:
      - /etc/lifeboat/identity.txt
    # unencrypted: true            # allow unencrypted backups after encrypted ones
    retention:
      keep-last: 12
      keep-daily: 7
  - name: bucket
    url: s3://etcd-backups/lifeboat
    options:
      endpoint: https://s3.example.com
      region: eu-central-1
      # path-style: "true"
      # ca: /etc/lifeboat/s3-ca.pem
    credential-files:              # omit to use the environment, instance role or ~/.aws
      access-key-id: /etc/lifeboat/s3-access-key-id
      secret-access-key: /etc/lifeboat/s3-secret-access-key
    recipients:
      - YOUR-PUBLIC-KEY
    identities:
      - /etc/lifeboat/identity.txt
    # passphrase-file: /etc/lifeboat/identity-passphrase
    retention:
      keep-within: 2d
      # keep-history: 7d           # point-in-time recovery window
      keep-daily: 14
      keep-weekly: 8
      keep-monthly: 12
      keep-yearly: 3
      min-backups: 3
      time-zone: Europe/Berlin
    # bandwidth-limit: 20MiB/s
    # compression-level: 1

# spool: /var/cache/lifeboat
# parallel-backups: 2
# retries: {attempts: 5, first-wait: 30s, longest-wait: 10m}
# stop-grace: 30s

http:
  listen: 127.0.0.1:9812           # non-loopback addresses require tls and token-file
  # tls: {cert: /etc/lifeboat/tls.crt, key: /etc/lifeboat/tls.key}
  # token-file: /etc/lifeboat/http-token

# console:                         # read-only web UI
#   listen: 127.0.0.1:7780         # non-loopback addresses require tls
#   token-file: /etc/lifeboat/console-token

# hooks:
#   - webhook-file: /etc/lifeboat/alert-url  # one message at the start and end of an alarm
#     bearer-file: /etc/lifeboat/alert-token
#     timeout: 10s
#   - on: [success]
#     command: [/usr/local/bin/after-backup, --quiet]

log:
  format: text                     # or json
  # level: info
