# Changed headers of requests and responses.
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: web, namespace: demo}
spec:
  hosts: [web.demo.svc.cluster.local]
  http:
  - headers: {request: {set: {x-team: "100%%"}}, response: {remove: [server]}}
    route: [{destination: {host: web.demo.svc.cluster.local}}]
