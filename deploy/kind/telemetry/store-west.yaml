# The part of the sample in west: `orders` calls `stock`.
apiVersion: v1
kind: Namespace
metadata: {name: store, labels: {isthmus.dev/inject: enabled}}
---
apiVersion: telemetry.istio.io/v1
kind: Telemetry
metadata: {name: store, namespace: store}
spec:
  tracing: [{providers: [{name: jaeger}], randomSamplingPercentage: 100}]
  accessLogging: [{providers: [{name: envoy}], filter: {expression: "response.code >= 500"}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: orders, namespace: store}
spec:
  selector: {matchLabels: {app: orders}}
  template:
    metadata: {labels: {app: orders, version: v1}}
    spec:
      terminationGracePeriodSeconds: 10
      containers:
        - name: app
          image: isthmus-sample:kind
          args: [backend, "--listen=0.0.0.0:8080", --service=orders, --pod=orders, --cluster=west, "--upstream=http://stock/"]
          readinessProbe: {httpGet: {path: /ready, port: 8080}, periodSeconds: 2, timeoutSeconds: 5}
          lifecycle: {preStop: {exec: {command: [sleep, "3"]}}}
---
apiVersion: v1
kind: Service
metadata: {name: orders, namespace: store}
spec:
  selector: {app: orders}
  ports: [{name: http, port: 80, targetPort: 8080}]
---
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceExport
metadata: {name: orders, namespace: store}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: stock, namespace: store}
spec:
  selector: {matchLabels: {app: stock}}
  template:
    metadata: {labels: {app: stock, version: v1}}
    spec:
      terminationGracePeriodSeconds: 10
      containers:
        - name: app
          image: isthmus-sample:kind
          args: [backend, "--listen=0.0.0.0:8080", --service=stock, --pod=stock, --cluster=west]
          readinessProbe: {httpGet: {path: /ready, port: 8080}, periodSeconds: 2, timeoutSeconds: 5}
          lifecycle: {preStop: {exec: {command: [sleep, "3"]}}}
---
apiVersion: v1
kind: Service
metadata: {name: stock, namespace: store}
spec:
  selector: {app: stock}
  ports: [{name: http, port: 80, targetPort: 8080}]
