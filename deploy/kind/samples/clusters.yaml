# For docs/tasks/routing.md: which cluster answers requests to `whoami`, which all clusters export.
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: whoami, namespace: demo}
spec:
  host: whoami.demo.svc.clusterset.local
  subsets:
    - {name: east, labels: {topology.istio.io/cluster: east}}
    - {name: west, labels: {topology.istio.io/cluster: west}}
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: whoami, namespace: demo}
spec:
  hosts: [whoami.demo.svc.clusterset.local]
  http:
    - match:
        - headers: {x-cluster: {exact: west}}
      route:
        - destination: {host: whoami.demo.svc.clusterset.local, subset: west}
    - route:
        - {destination: {host: whoami.demo.svc.clusterset.local, subset: east}, weight: 90}
        - {destination: {host: whoami.demo.svc.clusterset.local, subset: west}, weight: 10}
