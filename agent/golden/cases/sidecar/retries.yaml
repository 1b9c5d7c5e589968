# Retries without conditions get the default of the semantics.
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: web, namespace: demo}
spec:
  hosts: [web.demo.svc.cluster.local]
  http:
  - retries: {attempts: 3, perTryTimeout: 1s}
    route: [{destination: {host: web.demo.svc.cluster.local}}]
