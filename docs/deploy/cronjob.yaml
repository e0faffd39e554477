# A job that runs once although several clusters schedule it, if the secret names one store that they all reach.
# A kubernetes:// URL is not such a store: each cluster would use its own Leases and run the job.
# Apply kubernetes-role.yaml to the same namespace first, or remove serviceAccountName if the store is not Kubernetes.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: nightly-report
spec:
  schedule: "0 3 * * *"
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # After the last attempt, a new pod would skip the run and complete the Job. Only an evicted pod is replaced.
      backoffLimit: 0
      podFailurePolicy:
        rules:
          - action: Ignore
            onPodConditions: [{ type: DisruptionTarget, status: "True" }]
      template:
        spec:
          restartPolicy: Never
          serviceAccountName: leasehold
          # The shutdown time of build-report, plus 10 s to release the lock.
          terminationGracePeriodSeconds: 40
          containers:
            - name: report
              image: registry.example.com/report:1
              # Keep the schedule and its zone equal to the CronJob's. --at-most stops a run that hangs.
              # With --retry, this pod, its replacement or another cluster repeats a failed run.
              command: ["/usr/local/bin/leasehold", "run", "--schedule", "0 3 * * *", "--time-zone", "UTC", "--retry",
                        "--ttl", "5m", "--at-most", "6h", "nightly-report", "--", "/app/build-report"]
              env:
                - name: LEASEHOLD_STORE
                  valueFrom: { secretKeyRef: { name: leasehold, key: url } }
              securityContext: { runAsNonRoot: true, readOnlyRootFilesystem: true, allowPrivilegeEscalation: false }
