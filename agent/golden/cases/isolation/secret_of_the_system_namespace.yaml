# A gateway in the system namespace gets the Secret of the namespace of the DestinationRule.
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
---
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: web, namespace: demo}
spec:
  host: web
  trafficPolicy:
    tls: {mode: MUTUAL, credentialName: client}
---
apiVersion: v1
kind: Secret
metadata: {name: client, namespace: demo}
stringData: {tls.crt: chain-of-demo, tls.key: key-of-demo, ca.crt: ca}
---
apiVersion: v1
kind: Secret
metadata: {name: client, namespace: isthmus-system}
stringData: {tls.crt: chain-of-isthmus-system, tls.key: key-of-isthmus-system, ca.crt: ca}
