# For docs/tasks/security.md: requests for api.example.com leave the cluster through a gateway, which allows only GET.
# A Service of the lab stands for the host.
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: egress, namespace: shop}
spec:
  hosts: [api.example.com]
  resolution: DNS
  endpoints: [{address: whoami.demo.svc.cluster.local}]
  ports: [{number: 80, name: http, protocol: HTTP}]
---
apiVersion: networking.istio.io/v1
kind: Gateway
metadata: {name: egress, namespace: shop}
spec:
  selector: {istio: egressgateway}
  servers:
    - port: {number: 8080, name: http, protocol: HTTP}
      hosts: [api.example.com]
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: egress, namespace: shop}
spec:
  hosts: [api.example.com]
  gateways: [mesh, egress]
  http:
    - match: [{gateways: [mesh]}]
      route: [{destination: {host: istio-egressgateway.isthmus-system.svc.cluster.local, port: {number: 8080}}}]
    - match: [{gateways: [egress]}]
      route: [{destination: {host: api.example.com, port: {number: 80}}}]
---
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: egress, namespace: isthmus-system}
spec:
  selector: {matchLabels: {istio: egressgateway}}
  rules:
    - to: [{operation: {hosts: [api.example.com], methods: [GET]}}]
