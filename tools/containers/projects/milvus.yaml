# As Milvus runs etcd: the data directory is a bind mount, and no port is published.
services:
  etcd:
    container_name: milvus-etcd
    image: localhost/etcd:v3.5
    command: etcd -advertise-client-urls=http://127.0.0.1:2379 -listen-client-urls http://0.0.0.0:2379 --data-dir /etcd
    volumes: ['./volumes/etcd:/etcd']
