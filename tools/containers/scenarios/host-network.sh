# shellcheck shell=bash
# A container from `docker run`, in the host's network.
require_test_host || exit
build_plain_image
quietly docker run --detach --name etcd --network host --restart always --volume /srv/etcd:/data \
  localhost/etcd:v3.5 /usr/local/bin/etcd --data-dir /data
put_keys a
protect
expect 0 lifeboat doctor
quietly docker stop etcd
rm -r /srv/etcd/member
expect 0 lifeboat recover run --yes
has_keys a
equal "$(inspect etcd HostConfig.RestartPolicy.Name)" always
