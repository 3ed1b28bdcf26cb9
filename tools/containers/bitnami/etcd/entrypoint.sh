#!/bin/bash
# shellcheck source=/dev/null
. /opt/bitnami/scripts/etcd-env.sh
exec "$@"
