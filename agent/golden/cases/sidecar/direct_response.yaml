# A response without a backend.
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: web, namespace: demo}
spec:
  hosts: [web.demo.svc.cluster.local]
  http:
  - directResponse: {status: 410, body: {string: gone}}
