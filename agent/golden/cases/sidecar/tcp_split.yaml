# A TCP route, and a headless Service with session affinity as its destination.
apiVersion: v1
kind: Service
metadata: {name: replica, namespace: demo}
spec:
  clusterIP: None
  ports: [{name: tcp, port: 5433}]
  sessionAffinity: ClientIP
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: replica, namespace: demo, labels: {kubernetes.io/service-name: replica}}
addressType: IPv4
ports: [{name: tcp, port: 5432}]
endpoints: [{addresses: [10.1.0.5]}, {addresses: [10.1.0.6]}]
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: db, namespace: demo}
spec:
  hosts: [db]
  tcp: [{route: [{destination: {host: db}, weight: 75}, {destination: {host: replica}, weight: 25}]}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: ReferenceGrant
metadata: {name: replica, namespace: shop}
spec:
  from: [{group: "", kind: Service, namespace: demo}]
  to: [{group: "", kind: Pod}]
