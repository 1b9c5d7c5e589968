# A second TCP Service, whose endpoint is outside of the mesh.
apiVersion: v1
kind: Service
metadata: {name: replica, namespace: demo}
spec:
  clusterIP: 10.96.0.5
  ports: [{name: tcp, port: 5432}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: replica, namespace: demo, labels: {kubernetes.io/service-name: replica}}
addressType: IPv4
ports: [{name: tcp, port: 5432}]
endpoints:
- {addresses: [10.1.0.7]}
