apiVersion: v1
kind: ServiceAccount
metadata:
  name: lifeboat-operator
# The token is mounted only where it is needed.
automountServiceAccountToken: false
