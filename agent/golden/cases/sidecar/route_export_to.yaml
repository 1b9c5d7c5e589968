# A VirtualService for the clients of its namespace.
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: web, namespace: demo}
spec:
  hosts: [web.demo.svc.cluster.local]
  exportTo: ["."]
  http:
  - timeout: 1s
    route: [{destination: {host: web.demo.svc.cluster.local}}]
