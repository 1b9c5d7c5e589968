# Conditions on the path, a header, the query and the method.
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: web, namespace: demo}
spec:
  hosts: [web.demo.svc.cluster.local]
  http:
  - match: [{uri: {regex: "/v[0-9]+"}, headers: {user: {exact: jason}}}, {queryParams: {debug: {exact: "1"}}, method: {exact: POST}}]
    route: [{destination: {host: web.demo.svc.cluster.local}}]
