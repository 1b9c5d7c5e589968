# The listener accepts no routes of other namespaces.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: edge, namespace: shop}
spec:
  parentRefs: [{name: edge, namespace: demo}]
  rules: [{matches: [{path: {value: /shop}}], backendRefs: [{name: web, namespace: demo, port: 80}]}]
