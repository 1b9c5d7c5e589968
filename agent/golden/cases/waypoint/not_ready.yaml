# A waypoint without a ready pod.
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: way-isthmus, namespace: demo, labels: {kubernetes.io/service-name: way-isthmus}}
addressType: IPv4
ports: [{name: tcp, port: 15008}]
endpoints:
- {addresses: [10.1.0.9], conditions: {ready: false}}
