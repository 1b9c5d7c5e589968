# A backend in another namespace, without a ReferenceGrant.
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: demo}
spec:
  gatewayClassName: isthmus
  listeners:
  - {name: http, port: 80, protocol: HTTP, allowedRoutes: {namespaces: {from: All}}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: edge, namespace: shop}
spec:
  parentRefs: [{name: edge, namespace: demo}]
  rules: [{matches: [{path: {value: /shop}}], backendRefs: [{name: web, namespace: demo, port: 80}]}]
