# A gateway that the user deploys, and one of Istio's GatewayClass.
apiVersion: apps/v1
kind: Deployment
metadata: {name: door, namespace: orchard}
spec:
  selector: {matchLabels: {istio: door}}
  template:
    metadata:
      labels: {istio: door, sidecar.istio.io/inject: "true"}
      annotations: {inject.istio.io/templates: gateway, proxy.istio.io/config: "concurrency: 1"}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: istio-proxy, image: auto, ports: [{name: web, containerPort: 81}]}]
---
apiVersion: v1
kind: Service
metadata: {name: door, namespace: orchard}
spec:
  selector: {istio: door}
  ports: [{name: http, port: 80, targetPort: web}]
---
apiVersion: networking.istio.io/v1
kind: Gateway
metadata: {name: door, namespace: orchard}
spec:
  selector: {istio: door}
  servers: [{port: {number: 80, name: web, protocol: HTTP}, hosts: ["*"]}]
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: door, namespace: orchard}
spec:
  hosts: ["*"]
  gateways: [door]
  http: [{route: [{destination: {host: ledger, port: {number: 9080}}}]}]
---
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: door, namespace: orchard}
spec:
  selector: {matchLabels: {istio: door}}
  action: DENY
  rules: [{to: [{operation: {paths: [/staff]}}]}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: sizes, namespace: orchard}
data:
  deployment: "spec: {replicas: 2, template: {spec: {containers: [{name: istio-proxy, resources: {limits: {cpu: 1}}}]}}}"
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: gate, namespace: orchard}
spec:
  gatewayClassName: istio
  infrastructure: {parametersRef: {group: "", kind: ConfigMap, name: sizes}}
  listeners: [{name: web, port: 80, protocol: HTTP}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: gate, namespace: orchard}
spec:
  parentRefs: [{name: gate}]
  rules: [{backendRefs: [{name: ledger, port: 9080}]}]
