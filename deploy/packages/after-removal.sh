#!/bin/sh
# Runs after a removal, so that systemd forgets the units.
set -e

if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
fi
