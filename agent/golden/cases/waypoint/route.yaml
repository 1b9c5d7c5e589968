# Ambient clients use the waypoint for a port with routes.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: db, namespace: demo}
spec:
  parentRefs: [{group: "", kind: Service, name: db, port: 9187}]
  rules: [{timeouts: {request: 3s}, backendRefs: [{name: db, port: 9187}]}]
