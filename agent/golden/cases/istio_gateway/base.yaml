# An Istio Gateway with an HTTP server and a route.
apiVersion: networking.istio.io/v1
kind: Gateway
metadata: {name: edge, namespace: demo}
spec:
  selector: {istio: ingressgateway}
  servers: [{port: {number: 80, name: main, protocol: HTTP}, hosts: [www.example.com]}]
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: edge, namespace: demo}
spec:
  hosts: [www.example.com]
  gateways: [edge]
  http: [{route: [{destination: {host: web.demo.svc.cluster.local}}]}]
