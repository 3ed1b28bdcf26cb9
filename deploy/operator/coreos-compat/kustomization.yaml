# All namespaces, and EtcdBackups of the CoreOS etcd-operator too: docs/migrate/from-coreos-operator.md says how to move.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../base, crd.yaml]
components: [../components/coreos-compat]
labels:
- pairs: {app.kubernetes.io/part-of: lifeboat}
