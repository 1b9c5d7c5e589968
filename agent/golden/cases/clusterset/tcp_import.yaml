# A TCP service that only west has.
cluster: west
apiVersion: v1
kind: Service
metadata: {name: work, namespace: demo}
spec:
  clusterIP: 10.96.0.7
  ports: [{name: tcp, port: 6379}]
  sessionAffinity: ClientIP
---
cluster: west
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: work, namespace: demo, labels: {kubernetes.io/service-name: work}}
addressType: IPv4
ports: [{name: tcp, port: 6379}]
endpoints:
- {addresses: [10.2.0.2]}
---
cluster: west
apiVersion: multicluster.x-k8s.io/v1alpha1
kind: ServiceExport
metadata: {name: work, namespace: demo}
