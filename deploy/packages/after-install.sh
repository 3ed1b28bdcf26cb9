#!/bin/sh
# Runs after an installation or an upgrade, of the .deb and of the .rpm. It enables and starts nothing.
set -e

if command -v systemd-sysusers >/dev/null; then
  systemd-sysusers lifeboat.conf
elif ! getent passwd lifeboat >/dev/null; then
  useradd --system --user-group --home-dir /var/lib/lifeboat --shell /sbin/nologin lifeboat
fi

# A daemon that runs goes on with the new binary. If its settings are wrong, the package is installed all the same.
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
  systemctl try-restart lifeboat.service || true
fi
