#!/bin/sh
# Runs before a removal, for which dpkg says `remove` and rpm `0`, and before an upgrade.
# Settings and backups are no files of the package, so they stay, and so does the user who owns them.
set -e

case $1 in
  remove | 0)
    if command -v systemctl >/dev/null; then
      systemctl disable lifeboat.service lifeboat-backup.timer || true
    fi
    if [ -d /run/systemd/system ]; then
      systemctl stop lifeboat.service lifeboat-backup.timer lifeboat-backup.service || true
    fi
    ;;
esac
