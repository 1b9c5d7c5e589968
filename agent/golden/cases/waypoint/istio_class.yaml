# With Istio's semantics, a waypoint of Istio's class has the name of its Gateway. The policies of a Service precede its routes, which
# also lead to a sidecar. They omit the pods of west, which do not accept waypoints.
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: istio-waypoint}
spec:
  controllerName: isthmus.dev/gateway
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: way, namespace: demo}
spec:
  gatewayClassName: other
  listeners: [{name: mesh, port: 15008, protocol: HBONE}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: way-isthmus, namespace: demo}
spec:
  gatewayClassName: istio-waypoint
  listeners: [{name: mesh, port: 15008, protocol: HBONE}]
---
apiVersion: v1
kind: Service
metadata: {name: db, namespace: demo, labels: {isthmus.dev/use-waypoint: way-isthmus}}
spec:
  clusterIP: 10.96.0.2
  ports: [{name: tcp, port: 5432}, {name: http, port: 9187}]
  selector: {app: db}
---
apiVersion: v1
kind: Pod
metadata: {name: db-1, namespace: demo, labels: {app: db, isthmus.dev/dataplane-mode: ambient}}
spec:
  serviceAccountName: db
  nodeName: a
status: {podIP: 10.1.0.3}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: db, namespace: demo}
spec:
  parentRefs: [{group: "", kind: Service, name: db, port: 9187}]
  rules: [{backendRefs: [{group: multicluster.x-k8s.io, kind: ServiceImport, name: web, port: 80}]}]
---
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: db, namespace: demo}
spec:
  targetRefs: [{group: "", kind: Service, name: db}]
  action: DENY
  rules: [{to: [{operation: {ports: ["9187"], methods: [DELETE]}}]}]
