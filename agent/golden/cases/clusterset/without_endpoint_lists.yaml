# West has a release that lists no endpoints.
kind: Settings
omits_endpoint_lists: true
---
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: web, namespace: demo}
spec:
  host: web.demo.svc.clusterset.local
  subsets: [{name: v2, labels: {version: v2}}]
