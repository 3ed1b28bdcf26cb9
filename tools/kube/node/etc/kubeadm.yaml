apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 10.200.0.2}
nodeRegistration: {name: node1, taints: []}
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
clusterDNS: [10.200.0.1]
failCgroupV1: false
failSwapOn: false
# The machine's disk may be nearly full, and nothing is to be pulled again.
evictionHard: {memory.available: 100Mi, nodefs.available: 1%, imagefs.available: 1%}
imageGCHighThresholdPercent: 100
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
networking: {podSubnet: 10.244.0.0/16}
# `recover` reads etcd's release from the tag, and an older kubeadm would name 3.6.
etcd: {local: {imageTag: 3.7.0-0}}
# tools/kube/node.sh appends kubernetesVersion.
