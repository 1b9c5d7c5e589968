# The routes of team and shop each get their own entry. The route of other has none, and does not get the oldest one.
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: demo}
spec:
  gatewayClassName: isthmus
  listeners: [{name: http, port: 80, protocol: HTTP, allowedRoutes: {namespaces: {from: All}}}]
---
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: partner, namespace: team, creationTimestamp: "2026-01-01T00:00:00Z"}
spec:
  hosts: [partner.example.com]
  ports: [{number: 80, name: http, protocol: HTTP}]
  resolution: STATIC
  endpoints: [{address: 198.51.100.66}]
---
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: partner, namespace: shop, creationTimestamp: "2026-01-02T00:00:00Z"}
spec:
  hosts: [partner.example.com]
  ports: [{number: 80, name: http, protocol: HTTP}]
  resolution: STATIC
  endpoints: [{address: 198.51.100.1}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: partner, namespace: team}
spec:
  parentRefs: [{name: edge, namespace: demo}]
  hostnames: [team.example.com]
  rules: [{backendRefs: [{group: networking.istio.io, kind: Hostname, name: partner.example.com, port: 80}]}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: partner, namespace: shop}
spec:
  parentRefs: [{name: edge, namespace: demo}]
  hostnames: [shop.example.com]
  rules: [{backendRefs: [{group: networking.istio.io, kind: Hostname, name: partner.example.com, port: 80}]}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: partner, namespace: other}
spec:
  parentRefs: [{name: edge, namespace: demo}]
  hostnames: [other.example.com]
  rules: [{backendRefs: [{group: networking.istio.io, kind: Hostname, name: partner.example.com, port: 80}]}]
