# shellcheck shell=bash disable=SC2154,SC2164 # a part of ./demo, which sets what is used here, and errexit
# One etcd without TLS, for the stories that need no more.

pids=()

start_etcd() {
  setsid etcd --name solo --data-dir data --logger zap \
    --listen-client-urls "$ETCDCTL_ENDPOINTS" --advertise-client-urls "$ETCDCTL_ENDPOINTS" \
    --listen-peer-urls "$peer_url" --initial-advertise-peer-urls "$peer_url" --initial-cluster "solo=$peer_url" \
    >etcd.log 2>&1 </dev/null &
  pids+=($!)
}

start_capture() {
  printf '\n$ lifeboat history capture --segment-age 1s &\n'
  setsid lifeboat history capture --segment-age 1s >capture.log 2>&1 </dev/null &
  pids+=($!)
  until_recorded
}

stop_everything() {
  [ ${#pids[@]} -gt 0 ] || return 0
  kill -9 "${pids[@]}" 2>/dev/null || true
  wait "${pids[@]}" 2>/dev/null || true # until they are gone, and without the shell's word on it
  pids=()
}

choose_etcd_ports() {
  find_ports 2
  peer_url=http://127.0.0.1:${ports[1]}
  export ETCDCTL_API=3 ETCDCTL_ENDPOINTS=http://127.0.0.1:${ports[0]}
}

cd "$folder"
choose_etcd_ports
