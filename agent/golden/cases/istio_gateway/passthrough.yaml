# TLS passthrough.
apiVersion: networking.istio.io/v1
kind: Gateway
metadata: {name: edge, namespace: demo}
spec:
  selector: {istio: ingressgateway}
  servers: [{port: {number: 443, name: main, protocol: TLS}, hosts: [www.example.com], tls: {mode: PASSTHROUGH}}]
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: edge, namespace: demo}
spec:
  hosts: [www.example.com]
  gateways: [edge]
  tls: [{match: [{sniHosts: [www.example.com]}], route: [{destination: {host: db, port: {number: 5432}}}]}]
