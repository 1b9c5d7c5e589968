# An Istio Gateway with a selector that is not shared has no pods in the system namespace. A route at the shared gateway names
# files of its Envoy, and its admin port as the original destination. The gateway gets neither.
apiVersion: networking.istio.io/v1
kind: Gateway
metadata: {name: own, namespace: demo}
spec:
  selector: {app: chosen-name}
  servers: [{port: {number: 80, name: main, protocol: HTTP}, hosts: ["*"]}]
---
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
  http:
  - match: [{uri: {prefix: /admin}}]
    route: [{destination: {host: admin.example.com}}]
  - route: [{destination: {host: db.demo.svc.cluster.local, port: {number: 9187}}}]
---
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: admin, namespace: demo}
spec:
  hosts: [admin.example.com]
  ports: [{number: 80, name: http, protocol: HTTP, targetPort: 15000}]
  resolution: NONE
---
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: db, namespace: demo}
spec:
  host: db.demo.svc.cluster.local
  trafficPolicy:
    tls: {mode: MUTUAL, clientCertificate: /etc/certs/tls.crt, privateKey: /etc/certs/tls.key}
