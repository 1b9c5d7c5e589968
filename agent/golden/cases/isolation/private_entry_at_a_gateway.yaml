# The Gateway of demo uses the entry of demo, although another namespace has an older one.
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: demo}
spec:
  gatewayClassName: isthmus
  listeners: [{name: http, port: 80, protocol: HTTP, allowedRoutes: {namespaces: {from: All}}}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: partner, namespace: demo}
spec:
  parentRefs: [{name: edge, namespace: demo}]
  hostnames: [partner.example.com]
  rules: [{backendRefs: [{group: networking.istio.io, kind: Hostname, name: partner.example.com, port: 80}]}]
---
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: partner, namespace: demo, creationTimestamp: "2026-01-02T00:00:00Z"}
spec:
  hosts: [partner.example.com]
  ports: [{number: 80, name: http, protocol: HTTP}]
  resolution: STATIC
  exportTo: ["."]
  endpoints: [{address: 198.51.100.1}]
---
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: partner, namespace: team, creationTimestamp: "2026-01-01T00:00:00Z"}
spec:
  hosts: [partner.example.com]
  ports: [{number: 80, name: http, protocol: HTTP}]
  resolution: STATIC
  exportTo: ["."]
  endpoints: [{address: 198.51.100.66}]
