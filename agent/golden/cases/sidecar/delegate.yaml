# A VirtualService that delegates a prefix.
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: web, namespace: demo}
spec:
  hosts: [web.demo.svc.cluster.local]
  http:
  - match: [{uri: {prefix: /api}}]
    delegate: {name: api, namespace: demo}
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: api, namespace: demo}
spec:
  http: [{timeout: 1s, route: [{destination: {host: web.demo.svc.cluster.local}}]}]
