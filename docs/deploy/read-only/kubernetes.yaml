# A service account that can inspect the locks of a namespace:
#
#   kubectl apply --namespace locks --filename kubernetes.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: leasehold-monitor
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: leasehold-monitor
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: leasehold-monitor
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: leasehold-monitor }
subjects:
  - { kind: ServiceAccount, name: leasehold-monitor }
