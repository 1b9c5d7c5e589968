# Three hosts have one address. The older entry gets it, and the Host header selects one of its hosts.
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: older, namespace: isthmus-system, creationTimestamp: "2026-01-01T00:00:00Z"}
spec:
  hosts: [b.example.com, c.example.com]
  addresses: [198.51.100.1]
  ports: [{number: 80, name: http, protocol: HTTP}]
  resolution: DNS
---
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: newer, namespace: demo, creationTimestamp: "2026-01-02T00:00:00Z"}
spec:
  hosts: [a.example.com]
  addresses: [198.51.100.1]
  ports: [{number: 80, name: http, protocol: HTTP}]
  resolution: DNS
