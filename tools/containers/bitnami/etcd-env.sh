# shellcheck shell=bash
# As in Bitnami's image, the engine does not know these settings, and some are exported empty.
export ETCD_VOLUME_DIR="/bitnami/etcd"
export ETCD_DATA_DIR="${ETCD_DATA_DIR:-/bitnami/etcd/data}"
export ETCD_LISTEN_CLIENT_URLS="${ETCD_LISTEN_CLIENT_URLS:-http://0.0.0.0:2379}"
export ETCD_NAME="${ETCD_NAME:-}"
export ETCD_INITIAL_CLUSTER="${ETCD_INITIAL_CLUSTER:-}"
export ETCD_INITIAL_ADVERTISE_PEER_URLS="${ETCD_INITIAL_ADVERTISE_PEER_URLS:-}"
export ETCD_CERT_FILE="${ETCD_CERT_FILE:-}"
