# A headless Service in west.
cluster: west
apiVersion: v1
kind: Service
metadata: {name: pods, namespace: demo}
spec:
  clusterIP: None
  ports: [{name: http, port: 8080}]
---
cluster: west
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: pods, namespace: demo, labels: {kubernetes.io/service-name: pods}}
addressType: IPv4
ports: [{name: http, port: 8080}]
endpoints:
- {addresses: [10.2.0.1], hostname: web-1}
---
cluster: west
apiVersion: multicluster.x-k8s.io/v1alpha1
kind: ServiceExport
metadata: {name: pods, namespace: demo}
