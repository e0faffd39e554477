# A job that runs once although several clusters schedule it.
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
      backoffLimit: 3
      template:
        spec:
          restartPolicy: Never
          # The shutdown time of build-report, plus 10 s to release the lock.
          terminationGracePeriodSeconds: 40
          containers:
            - name: report
              image: registry.example.com/report:1
              # --wait exceeds the TTL, so that a replacement pod outlasts a dead pod's lease.
              # --retry lets a replacement pod or another cluster repeat a failed run.
              command: ["leasehold", "run", "--ttl", "5m", "--wait", "10m", "--conflict-exit-code", "0",
                        "--once-per", "1d", "--retry", "nightly-report", "--", "/app/build-report"]
              env:
                - name: LEASEHOLD_STORE
                  valueFrom: { secretKeyRef: { name: leasehold, key: url } }
              securityContext: { runAsNonRoot: true, readOnlyRootFilesystem: true, allowPrivilegeEscalation: false }
