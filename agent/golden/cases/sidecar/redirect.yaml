# A redirect to another host.
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: web, namespace: demo}
spec:
  hosts: [web.demo.svc.cluster.local]
  http:
  - redirect: {authority: www.example.com, redirectCode: 308}
