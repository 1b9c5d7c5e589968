# Another namespace routes its own requests for demo/db elsewhere. The waypoint still applies the route of demo.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: db, namespace: demo}
spec:
  parentRefs: [{group: "", kind: Service, name: db, port: 9187}]
  rules: [{timeouts: {request: 3s}, backendRefs: [{name: db, port: 9187}]}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: db, namespace: team}
spec:
  parentRefs: [{group: "", kind: Service, name: db, namespace: demo, port: 9187}]
  rules: [{backendRefs: [{name: web, namespace: demo, port: 80}]}]
