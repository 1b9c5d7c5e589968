# A local DestinationRule keeps its settings, and gets the subsets that the shared route names.
cluster: west
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: web, namespace: demo, labels: {isthmus.dev/share: clusterset}}
spec:
  host: web
  subsets: [{name: v1, labels: {version: v1}}]
---
cluster: west
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: web, namespace: demo, labels: {isthmus.dev/share: clusterset}}
spec:
  hosts: [web, db]
  http: [{route: [{destination: {host: web, subset: v1}}]}]
---
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: own, namespace: demo}
spec:
  host: web.demo.svc.clusterset.local
  trafficPolicy: {loadBalancer: {simple: RANDOM}}
