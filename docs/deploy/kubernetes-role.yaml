# The privileges of the Kubernetes store. They cover every Lease of the namespace, so use a dedicated one:
#
#   kubectl create namespace locks
#   kubectl apply --namespace locks --filename kubernetes-role.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: leasehold
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: leasehold
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    # Without watch, waiters poll. Only listing and pruning need list, and only pruning needs delete.
    verbs: [get, create, update, watch, list, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: leasehold
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: leasehold }
# For pods in another namespace, add their service account with its namespace.
subjects:
  - { kind: ServiceAccount, name: leasehold }
