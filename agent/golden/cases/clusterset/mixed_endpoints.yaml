# An export with and without sidecars.
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: web, namespace: demo, labels: {kubernetes.io/service-name: web}}
addressType: IPv4
ports: [{name: http, port: 8080}]
endpoints:
- {addresses: [10.1.0.1], zone: zone-a}
- {addresses: [10.1.0.8], zone: zone-b}
