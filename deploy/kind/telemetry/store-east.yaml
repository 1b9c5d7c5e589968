# The part of the sample in east: `load` calls an ingress gateway, and `web` behind it calls `orders` in west.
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
metadata: {name: web, namespace: store}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web, version: v1}}
    spec:
      terminationGracePeriodSeconds: 10
      containers:
        - name: app
          image: isthmus-sample:kind
          args: [backend, "--listen=0.0.0.0:8080", --service=web, --pod=web, --cluster=east,
            "--upstream=http://orders.store.svc.clusterset.local/"]
          readinessProbe: {httpGet: {path: /ready, port: 8080}, periodSeconds: 2, timeoutSeconds: 5}
          lifecycle: {preStop: {exec: {command: [sleep, "3"]}}}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: store}
spec:
  selector: {app: web}
  ports: [{name: http, port: 80, targetPort: 8080}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: public, namespace: store}
spec:
  gatewayClassName: isthmus
  listeners: [{name: http, port: 80, protocol: HTTP}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: web, namespace: store}
spec:
  parentRefs: [{name: public}]
  rules: [{backendRefs: [{name: web, port: 80}]}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: load, namespace: store}
spec:
  selector: {matchLabels: {app: load}}
  template:
    metadata: {labels: {app: load, isthmus.dev/inject: disabled}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: app
          image: isthmus-sample:kind
          command: [sh, -c, 'while sleep 0.2; do curl -s --max-time 5 --rate 5/s "http://public-isthmus/[1-100]" >/dev/null; done']
