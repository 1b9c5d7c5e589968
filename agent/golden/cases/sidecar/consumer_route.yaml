# An HTTPRoute in the namespace of the client.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: web, namespace: shop}
spec:
  parentRefs: [{group: "", kind: Service, name: web, namespace: demo}]
  rules: [{timeouts: {request: 3s}, backendRefs: [{name: web, namespace: demo, port: 80}]}]
