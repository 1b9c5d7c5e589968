# A headless Service.
apiVersion: v1
kind: Service
metadata: {name: pods, namespace: demo}
spec:
  clusterIP: None
  ports: [{name: http, port: 8080}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: pods, namespace: demo, labels: {kubernetes.io/service-name: pods}}
addressType: IPv4
ports: [{name: http, port: 8080}]
endpoints:
- {addresses: [10.1.0.2], hostname: web-2}
