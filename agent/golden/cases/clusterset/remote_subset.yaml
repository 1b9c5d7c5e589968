# A subset with endpoints in both clusters.
cluster: west
apiVersion: v1
kind: Pod
metadata: {name: web-1, namespace: demo, labels: {app: web, version: v2}}
spec:
  serviceAccountName: web
  nodeName: a
status: {podIP: 10.2.0.1}
---
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: web, namespace: demo}
spec:
  host: web.demo.svc.clusterset.local
  subsets: [{name: v2, labels: {version: v2}}]
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: web, namespace: demo}
spec:
  hosts: [web.demo.svc.clusterset.local]
  http:
  - route: [{destination: {host: web.demo.svc.clusterset.local, subset: v2}}]
