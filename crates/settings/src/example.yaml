# Settings of `lifeboat serve`. Lines that begin with `# ` and a setting show what else there is.
# Check with `lifeboat config check FILE`; a running daemon reads the file again on SIGHUP.
# No secret stands in this file: passwords, tokens and keys are named by the file that has them.

clusters:
  - name: prod
    endpoints: [https://10.0.0.1:2379, https://10.0.0.2:2379, https://10.0.0.3:2379]
    tls:
      ca: /etc/kubernetes/pki/etcd/ca.crt
      cert: /etc/kubernetes/pki/etcd/healthcheck-client.crt
      key: /etc/kubernetes/pki/etcd/healthcheck-client.key
      # server-name: etcd.example.com
      # insecure-skip-verify: true
    # If etcd has users:
    # user: backup
    # password-file: /etc/lifeboat/etcd-password
    repositories: [disk, bucket]
    schedule:
      cron: "0 */2 * * *"          # minute, hour, day, month, weekday
      time-zone: Europe/Berlin
      jitter: 2m                   # not all clusters at once
      # catch-up: false            # leave out what was missed while nothing ran
    # history:                     # record every change, to restore any revision or second
    #   repository: bucket
    #   segment-age: 10s           # the most that is lost
    #   fill-from: /var/lib/etcd   # a member on this machine, whose log fills holes
    verify:                        # of what is encrypted, needs `identities` (below)
      cron: "30 4 * * *"
      time-zone: Europe/Berlin
      sample: 1/7                  # read a seventh each day, everything in a week
    include:                       # what a restore will need beside etcd's data
      - /etc/kubernetes/pki
      - /etc/kubernetes/manifests
    # include-unencrypted: true    # also where a repository has no recipients
    # hash-mismatch: fail          # make no backup while members disagree
    # stale-after: 5h
    # prune: false
    # retention:                   # in place of the repositories'
    #   keep-last: 10

repositories:
  - name: disk
    url: file:///var/backups/etcd
    recipients:                    # public keys; `age-keygen` makes a pair, and prints yours: age1…
      - YOUR-PUBLIC-KEY
    # unencrypted: true            # without recipients, although what is there is encrypted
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
    credential-files:              # or the provider's own: environment, instance role, ~/.aws
      access-key-id: /etc/lifeboat/s3-access-key-id
      secret-access-key: /etc/lifeboat/s3-secret-access-key
    recipients:
      - YOUR-PUBLIC-KEY
    # Private keys, only so that `verify` can read what is encrypted. Without them its runs fail
    # there. Give them to each repository that has recipients, or leave `verify` out.
    # identities: [/etc/lifeboat/identity.txt]
    # passphrase-file: /etc/lifeboat/identity-passphrase
    retention:
      keep-within: 2d
      # keep-history: 7d           # how far back any revision can be restored
      keep-daily: 14
      keep-weekly: 8
      keep-monthly: 12
      keep-yearly: 3
      min-backups: 3
      time-zone: Europe/Berlin
    # bandwidth-limit: 20MiB/s
    # compression-level: 1

# spool: /var/lib/lifeboat/spool
# parallel-backups: 2
# retries: {attempts: 5, first-wait: 30s, longest-wait: 10m}
# stop-grace: 30s

http:
  listen: 127.0.0.1:9812           # any other address needs tls and token-file
  # tls: {cert: /etc/lifeboat/tls.crt, key: /etc/lifeboat/tls.key}
  # token-file: /etc/lifeboat/http-token

# hooks:
#   - on: [failure, stale, damage]
#     webhook-file: /etc/lifeboat/alert-url
#     bearer-file: /etc/lifeboat/alert-token
#     timeout: 10s
#   - on: [success]
#     command: [/usr/local/bin/after-backup, --quiet]

log:
  format: text                     # or json
  # level: info
