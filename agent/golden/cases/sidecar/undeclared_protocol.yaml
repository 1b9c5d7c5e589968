# A port without a declared protocol.
apiVersion: v1
kind: Service
metadata: {name: admin, namespace: demo}
spec:
  clusterIP: 10.96.0.4
  ports: [{port: 9000}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: admin, namespace: demo, labels: {kubernetes.io/service-name: admin}}
addressType: IPv4
ports: [{port: 9000}]
endpoints:
- {addresses: [10.1.0.1]}
