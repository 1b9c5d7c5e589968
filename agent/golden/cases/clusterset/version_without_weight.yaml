# The routes of west give v2 only the requests with a header, so east uses that pod only in a subset.
cluster: west
apiVersion: v1
kind: Pod
metadata: {name: web-1, namespace: demo, labels: {app: web, version: v2}}
spec:
  serviceAccountName: web
  nodeName: a
status: {podIP: 10.2.0.1}
---
cluster: west
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: web, namespace: demo}
spec:
  host: web
  subsets: [{name: v1, labels: {version: v1}}, {name: v2, labels: {version: v2}}]
---
cluster: west
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: web, namespace: demo}
spec:
  hosts: [web]
  http:
  - match: [{headers: {x-canary: {exact: "true"}}}]
    route: [{destination: {host: web, subset: v2}}]
  - route: [{destination: {host: web, subset: v1}}]
---
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: web, namespace: demo}
spec:
  host: web.demo.svc.clusterset.local
  subsets: [{name: v2, labels: {version: v2}}]
