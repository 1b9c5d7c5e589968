# A destination without a port, for a Service with several.
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: web, namespace: demo}
spec:
  hosts: [web.demo.svc.cluster.local]
  http: [{route: [{destination: {host: db}}]}]
