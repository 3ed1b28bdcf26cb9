# Watches one namespace, with no RBAC outside it, so installing it does not require a cluster administrator.
# The CRDs are not included. An administrator applies them once: lifeboat crds | kubectl apply --server-side -f -
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../base]
transformers:
- |
  # Change the namespace here. It is also used in the RoleBindings.
  apiVersion: builtin
  kind: NamespaceTransformer
  metadata: {name: namespace, namespace: etcd}
  setRoleBindingSubjects: allServiceAccounts
patches:
- target: {kind: ClusterRole, name: ^lifeboat-operator$}
  options: {allowKindChange: true}
  patch: |
    - {op: replace, path: /kind, value: Role}
- target: {kind: ClusterRoleBinding, name: ^lifeboat-operator$}
  options: {allowKindChange: true}
  patch: |
    - {op: replace, path: /kind, value: RoleBinding}
    - {op: replace, path: /roleRef/kind, value: Role}
- target: {kind: Deployment}
  patch: |
    - {op: replace, path: /spec/template/spec/containers/0/args, value: [operator]}
- target: {kind: Namespace}
  patch: |
    {$patch: delete, apiVersion: v1, kind: Namespace, metadata: {name: lifeboat}}
- target: {kind: CustomResourceDefinition}
  patch: |
    {$patch: delete, apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: any}}
- target: {kind: ClusterRole, name: ^lifeboat-(operator-kinds|view|edit)$}
  patch: |
    {$patch: delete, apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: any}}
- target: {kind: ClusterRoleBinding, name: ^lifeboat-operator-kinds$}
  patch: |
    {$patch: delete, apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: any}}
