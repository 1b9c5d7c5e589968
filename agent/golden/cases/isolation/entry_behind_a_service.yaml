# Clients in shop reach the entry of demo through the route of its Service. The older entry of team, with another port, has no effect.
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: partner, namespace: team, creationTimestamp: "2026-01-01T00:00:00Z"}
spec:
  hosts: [partner.example.com]
  ports: [{number: 81, name: http, protocol: HTTP}]
  resolution: STATIC
  endpoints: [{address: 198.51.100.66}]
---
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: partner, namespace: demo, creationTimestamp: "2026-01-02T00:00:00Z"}
spec:
  hosts: [partner.example.com]
  ports: [{number: 8080, name: http, protocol: HTTP}]
  resolution: STATIC
  endpoints: [{address: 198.51.100.1}]
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: web, namespace: demo}
spec:
  hosts: [web.demo.svc.cluster.local]
  http: [{route: [{destination: {host: partner.example.com}}]}]
