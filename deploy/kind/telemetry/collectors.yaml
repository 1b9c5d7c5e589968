# East receives the traces and metrics of all clusters, through exported Services.
apiVersion: apps/v1
kind: Deployment
metadata: {name: jaeger, namespace: observability}
spec:
  selector: {matchLabels: {app: jaeger}}
  template:
    metadata: {labels: {app: jaeger}}
    spec:
      enableServiceLinks: false
      containers:
        - name: jaeger
          image: isthmus-observability:kind
          command: [jaeger-all-in-one, "--collector.zipkin.host-port=:9411", --memory.max-traces=5000]
          readinessProbe: {httpGet: {port: 14269}, timeoutSeconds: 5}
---
apiVersion: v1
kind: Service
metadata: {name: jaeger, namespace: observability}
spec:
  selector: {app: jaeger}
  ports: [{name: http, port: 9411}]
---
apiVersion: v1
kind: Service
metadata: {name: jaeger-ui, namespace: observability}
spec:
  selector: {app: jaeger}
  ports: [{name: http, port: 16686}]
---
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceExport
metadata: {name: jaeger, namespace: observability}
---
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceExport
metadata: {name: prometheus, namespace: observability}
