# The routes of west apply to the import of web. They change neither the local name nor db, which west does not export.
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
