# The semantics differ in how a prefix is replaced.
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: web, namespace: demo}
spec:
  hosts: [web.demo.svc.cluster.local]
  http:
  - match: [{uri: {prefix: /old}}]
    rewrite: {uri: /}
    route: [{destination: {host: web.demo.svc.cluster.local}}]
