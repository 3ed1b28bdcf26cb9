# Leader election, using a Lease in the operator's namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: lifeboat-operator-lease
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create] # cannot be restricted by resource name
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [lifeboat-operator]
  verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: lifeboat-operator-lease
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: lifeboat-operator-lease
subjects:
- kind: ServiceAccount
  name: lifeboat-operator
  namespace: lifeboat
