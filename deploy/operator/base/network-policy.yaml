# Allows ingress only for health and metrics. Egress is unrestricted, because etcd and stores can be anywhere.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: lifeboat-operator
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: lifeboat, app.kubernetes.io/component: operator}
  policyTypes: [Ingress]
  ingress:
  - ports:
    - {port: 8080, protocol: TCP}
