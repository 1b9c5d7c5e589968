# The waypoint does not serve the destination of a route.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: db, namespace: demo}
spec:
  parentRefs: [{group: "", kind: Service, name: db, port: 9187}]
  rules: [{backendRefs: [{name: web, port: 80}]}]
