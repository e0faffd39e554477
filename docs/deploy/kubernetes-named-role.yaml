# The privileges for the single lock "nightly-report", in a namespace that has other Leases:
#
#   kubectl apply --namespace locks --filename kubernetes-named-role.yaml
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
    verbs: [get, create, update, watch]
    resourceNames:
      - lh-realm
      # The test lock of `doctor`.
      - lh-l-leasehold-doctor-752d52b1f35c0ec931eb52ac3173e8b91cf8c4d49f65e1fe1876898abe371b9b
      # Repeat the rest for each name.
      - nightly-report
      - lh-queue.nightly-report
      - lh-priority.nightly-report
      - lh-priority.lh-queue.nightly-report
      # The semaphore of that name, which `status` also reads. A refusal prints this key.
      - lh-p-nightly-report-6743ba10a2b2c4879cf6af5c75140be7135b22597ac428e490673767b538d53e
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: leasehold
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: leasehold }
subjects:
  - { kind: ServiceAccount, name: leasehold }
