# Routes for the Envoy of this cluster. Edit and save this file: the agent applies changes at once.
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata:
  name: whoami
  namespace: demo
spec:
  host: whoami.demo.svc.clusterset.local
  subsets:
    - name: stable
      labels: {topology.istio.io/cluster: "FIRST"}
    - name: canary
      labels: {topology.istio.io/cluster: "SECOND"}
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata:
  name: whoami
  namespace: demo
spec:
  hosts: [whoami.demo.svc.clusterset.local]
  http:
    - match: [uri: {prefix: /canary}]
      route:
        - {destination: {host: whoami, subset: stable}, weight: 75}
        - {destination: {host: whoami, subset: canary}, weight: 25}
    - match: [uri: {prefix: /fault}]
      fault:
        abort: {httpStatus: 503, percentage: {value: 100}}
      route: [destination: {host: whoami}]
    - route: [destination: {host: whoami}]
