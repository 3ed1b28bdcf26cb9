# As APISIX runs etcd: only containers can resolve the advertised name.
services:
  etcd:
    image: localhost/bitnami/etcd:latest
    restart: always
    environment:
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd:2379
      ETCD_ROOT_PASSWORD: kumquat-7f3a91 # does not enable authentication in this image
    volumes: ['data:/bitnami/etcd']
    ports: ['2379:2379']
volumes: {data: {}}
