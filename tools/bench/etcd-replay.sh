#!/usr/bin/env bash
# Lets etcd itself build its database from its log, which it does only where it never made a raft snapshot:
#   etcd-replay.sh ENDPOINT ETCD FLAG...
set -euo pipefail
"${@:2}" &
trap 'kill -9 $!; wait $! || true' EXIT
until [[ $(curl --silent --max-time 600 "$1/health") = *'"true"'* ]]; do
  kill -0 $!
  sleep 0.05
done
