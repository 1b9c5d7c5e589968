# Routes of the Gateway API for a Service and a ServiceImport.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: web, namespace: demo}
spec:
  parentRefs: [{group: "", kind: Service, name: web}, {group: multicluster.x-k8s.io, kind: ServiceImport, name: web}]
  rules:
  - matches: [{path: {value: /old}}]
    filters: [{type: RequestRedirect, requestRedirect: {hostname: new.test}}]
  - backendRefs: [{name: web, port: 80, weight: 3}, {name: web, port: 81, weight: 1}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: GRPCRoute
metadata: {name: missing, namespace: demo}
spec:
  parentRefs: [{group: "", kind: Service, name: missing}]
  rules: [{backendRefs: [{name: web, port: 80}]}]
