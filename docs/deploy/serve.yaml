# The live page and the metrics of a store. Build the image with serve among its FEATURES, and create the secret:
#
#   kubectl create secret generic leasehold-serve --from-literal=url="$READ_ONLY_URL" \
#     --from-literal=token="$(openssl rand -hex 32)"
apiVersion: apps/v1
kind: Deployment
metadata:
  name: leasehold-serve
spec:
  replicas: 1
  selector: { matchLabels: { app: leasehold-serve } }
  template:
    metadata: { labels: { app: leasehold-serve } }
    spec:
      containers:
        - name: serve
          image: registry.example.com/leasehold:1
          # Name each job that must exist.
          command: ["/leasehold", "serve", "--listen", "0.0.0.0:9185", "--token-file", "/etc/leasehold/token",
                    "--expect-job", "nightly-report"]
          ports: [{ name: http, containerPort: 9185 }]
          # A pod that cannot read the store does not replace one that can.
          readinessProbe: { httpGet: { path: /healthz, port: http }, timeoutSeconds: 6 }
          # Not /healthz: a restart does not end a store's outage.
          livenessProbe: { tcpSocket: { port: http } }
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
  name: leasehold-serve
spec:
  selector: { app: leasehold-serve }
  # The page and the metrics must stay reachable to report an outage.
  publishNotReadyAddresses: true
  ports: [{ name: http, port: 9185, targetPort: http }]
