# Three members whose URLs exist only in the project's network.
x-member: &member
  image: localhost/etcd:v3.5
  restart: always
  environment:
    ETCD_DATA_DIR: /data
    ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
    ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
    ETCD_INITIAL_CLUSTER: etcd1=http://etcd1:2380,etcd2=http://etcd2:2380,etcd3=http://etcd3:2380
services:
  etcd1:
    <<: *member
    command: etcd --name etcd1 --advertise-client-urls http://etcd1:2379 --initial-advertise-peer-urls http://etcd1:2380
    volumes: ['data1:/data']
    ports: ['12379:2379']
  etcd2:
    <<: *member
    command: etcd --name etcd2 --advertise-client-urls http://etcd2:2379 --initial-advertise-peer-urls http://etcd2:2380
    volumes: ['data2:/data']
    ports: ['22379:2379']
  etcd3:
    <<: *member
    command: etcd --name etcd3 --advertise-client-urls http://etcd3:2379 --initial-advertise-peer-urls http://etcd3:2380
    volumes: ['data3:/data']
    ports: ['32379:2379']
volumes: {data1: {}, data2: {}, data3: {}}
