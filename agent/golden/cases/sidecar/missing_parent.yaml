# An HTTPRoute for a Service that does not exist.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: web, namespace: demo}
spec:
  parentRefs: [{group: "", kind: Service, name: missing}]
  rules: [{backendRefs: [{name: web, port: 80}]}]
