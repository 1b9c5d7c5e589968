# Two VirtualServices for one host.
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: a, namespace: demo}
spec:
  hosts: [web.demo.svc.cluster.local]
  http:
  - match: [{uri: {prefix: /a}}]
    route: [{destination: {host: web.demo.svc.cluster.local}}]
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: b, namespace: demo}
spec:
  hosts: [web.demo.svc.cluster.local]
  http:
  - timeout: 1s
    route: [{destination: {host: web.demo.svc.cluster.local}}]
