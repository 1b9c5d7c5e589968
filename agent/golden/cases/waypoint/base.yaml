# The ambient pod of demo/db uses a waypoint.
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: isthmus-waypoint}
spec:
  controllerName: isthmus.dev/gateway
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: way, namespace: demo}
spec:
  gatewayClassName: isthmus-waypoint
  listeners: [{name: mesh, port: 15008, protocol: HBONE}]
---
apiVersion: v1
kind: Service
metadata: {name: way-isthmus, namespace: demo}
spec:
  clusterIP: 10.96.0.9
  ports: [{name: tcp, port: 15008}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: way-isthmus, namespace: demo, labels: {kubernetes.io/service-name: way-isthmus}}
addressType: IPv4
ports: [{name: tcp, port: 15008}]
endpoints:
- {addresses: [10.1.0.9]}
---
apiVersion: v1
kind: Pod
metadata: {name: db-1, namespace: demo, labels: {app: db, isthmus.dev/dataplane-mode: ambient, isthmus.dev/use-waypoint: way}}
spec:
  serviceAccountName: db
  nodeName: a
status: {podIP: 10.1.0.3}
