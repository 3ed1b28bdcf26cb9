# All namespaces, plus CoreOS etcd-operator EtcdBackups. See docs/migrate/from-coreos-operator.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../base, crd.yaml]
components: [../components/coreos-compat]
labels:
- pairs: {app.kubernetes.io/part-of: lifeboat}
