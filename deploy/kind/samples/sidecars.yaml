# For docs/tasks/sidecars.md: a server, and a client with an init container that needs the network.
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: web, namespace: shop}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: client, namespace: shop}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web, version: v1}}
    spec:
      serviceAccountName: web
      terminationGracePeriodSeconds: 2
      containers:
        - name: web
          image: isthmus-sample:kind
          command: [isthmus-lab, backend, --listen, "0.0.0.0:8080", --cluster, east, --service, web, --pod, web]
          ports: [{name: http, containerPort: 8080}]
          startupProbe: {httpGet: {path: /started, port: http}, periodSeconds: 1, timeoutSeconds: 5, failureThreshold: 60}
          readinessProbe: {httpGet: {path: /ready, port: http}, periodSeconds: 1, timeoutSeconds: 5, failureThreshold: 1}
          livenessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1, timeoutSeconds: 5, failureThreshold: 1}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec:
  selector: {app: web}
  ports:
    - {name: http, port: 80, targetPort: 8080}
    # The client's sidecar must detect the protocol.
    - {name: unnamed, port: 81, targetPort: 8080}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: client, namespace: shop}
spec:
  selector: {matchLabels: {app: client}}
  template:
    metadata: {labels: {app: client}}
    spec:
      serviceAccountName: client
      terminationGracePeriodSeconds: 2
      initContainers:
        - name: uses-the-network
          image: isthmus-sample:kind
          command: [sh, -c, "until curl -sS --fail http://web.shop/; do sleep 0.2; done"]
      containers:
        - {name: client, image: "isthmus-sample:kind", command: [sleep, infinity]}
