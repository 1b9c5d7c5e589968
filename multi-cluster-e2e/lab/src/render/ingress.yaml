apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: isthmus}
spec: {controllerName: isthmus.dev/gateway}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata:
  name: edge
  namespace: demo
  annotations: {isthmus.dev/global: "true"}
spec:
  gatewayClassName: isthmus
  addresses: [{type: IPAddress, value: "$ADDRESS"}]
  listeners: [{name: http, port: $LISTENER_PORT, protocol: HTTP}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: edge, namespace: demo}
spec:
  parentRefs: [{name: edge}]
  hostnames: ["$HOST"]
  rules: [{backendRefs: [{name: "$SERVICE", port: 8080}]}]
