# A hand-written EndpointSlice names the admin port of the waypoint's Envoy. The waypoint does not get that endpoint.
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: admin, namespace: demo, labels: {kubernetes.io/service-name: db}}
addressType: IPv4
ports: [{name: http, port: 15000}]
endpoints:
- {addresses: [127.0.0.1]}
