# A VirtualService outside of the namespace of its Service.
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: web, namespace: shop}
spec:
  hosts: [web.demo.svc.cluster.local]
  http:
  - timeout: 1s
    route: [{destination: {host: web.demo.svc.cluster.local}}]
