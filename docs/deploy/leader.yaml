# Two pods, of which one leads; the service sends requests to the leader alone.
# Apply kubernetes-role.yaml to the same namespace first.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: scheduler
spec:
  replicas: 2
  selector: { matchLabels: { app: scheduler } }
  # A rolling update would stall, because no new pod becomes ready while the old leader runs.
  strategy: { type: Recreate }
  template:
    metadata: { labels: { app: scheduler } }
    spec:
      serviceAccountName: leasehold
      # The scheduler's shutdown time, plus 10 s to release the lock.
      terminationGracePeriodSeconds: 40
      containers:
        - name: scheduler
          image: registry.example.com/scheduler:1
          command: ["leasehold", "elect", "--value", "$(POD_IP):8080", "scheduler", "--", "/app/scheduler"]
          ports: [{ containerPort: 8080 }]
          # Only the leader listens on this port.
          readinessProbe: { tcpSocket: { port: 8080 }, periodSeconds: 2 }
          env:
            - name: POD_IP
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
            - name: LEASEHOLD_STORE
              # The Leases of this namespace. For another store, take its URL from a secret, as in cronjob.yaml.
              value: "kubernetes://"
          securityContext: { runAsNonRoot: true, readOnlyRootFilesystem: true, allowPrivilegeEscalation: false }
---
apiVersion: v1
kind: Service
metadata:
  name: scheduler
spec:
  selector: { app: scheduler }
  ports: [{ port: 80, targetPort: 8080 }]
