# Two pods of a program that campaigns in the election "scheduler", and listens whether it leads or not. A sidecar
# makes only the leader's pod ready. With `elect`, only the leader runs, and leader.yaml needs no sidecar.
# It uses the image and the secret of serve.yaml, and the secret of cronjob.yaml.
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
      containers:
        - name: scheduler
          image: registry.example.com/scheduler:1
          ports: [{ containerPort: 8080 }]
          env:
            - name: LEASEHOLD_STORE
              valueFrom: { secretKeyRef: { name: leasehold, key: url } }
        - name: probe
          image: registry.example.com/leasehold:1
          command: ["/leasehold", "serve", "--listen", "0.0.0.0:9185", "--token-file", "/etc/leasehold/token"]
          # A probe's path cannot contain variables, so it compares host names. A pod's containers share theirs.
          readinessProbe:
            httpGet: { path: "/leader/scheduler?on=this-host", port: 9185 }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 1
          env:
            - name: LEASEHOLD_STORE
              valueFrom: { secretKeyRef: { name: leasehold-serve, key: url } }
          volumeMounts: [{ name: token, mountPath: /etc/leasehold, readOnly: true }]
          securityContext: { runAsNonRoot: true, readOnlyRootFilesystem: true, allowPrivilegeEscalation: false }
      volumes:
        - name: token
          secret: { secretName: leasehold-serve, items: [{ key: token, path: token }] }
---
apiVersion: v1
kind: Service
metadata:
  name: scheduler
spec:
  selector: { app: scheduler }
  ports: [{ port: 80, targetPort: 8080 }]
