# An ingress gateway behind a load balancer, with a login proxy, partners that have certificates, and browsers that send gRPC-Web.
apiVersion: networking.istio.io/v1
kind: Gateway
metadata: {name: market, namespace: orchard}
spec:
  selector: {istio: ingressgateway}
  servers:
    - {port: {number: 80, name: public, protocol: HTTP}, hosts: [shop.test, staff.test]}
    - {port: {number: 80, name: redirected, protocol: HTTP}, hosts: [secure.test], tls: {httpsRedirect: true}}
    - {port: {number: 443, name: partners, protocol: HTTPS}, hosts: ["*"], tls: {mode: MUTUAL, credentialName: partners}}
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: market, namespace: orchard}
spec:
  hosts: ["*"]
  gateways: [market]
  http:
    - {match: [{uri: {prefix: /grpc.health}}], route: [{destination: {host: scale}}]}
    - {match: [{uri: {prefix: /desk}}], route: [{destination: {host: desk, port: {number: 9080}}}]}
    - {route: [{destination: {host: ledger, port: {number: 9080}}}]}
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: ledger, namespace: orchard}
spec:
  hosts: [ledger]
  http: [{route: [{destination: {host: desk, port: {number: 9080}}}]}]
---
apiVersion: v1
kind: Service
metadata: {name: desk, namespace: orchard}
spec:
  type: ExternalName
  externalName: doorman.e2e-plain.svc.cluster.local
  ports: [{name: http, port: 9080}]
---
apiVersion: v1
kind: Service
metadata: {name: scale, namespace: orchard}
spec:
  selector: {app: scale}
  ports: [{name: grpc-web, port: 80, targetPort: 9090}]
---
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: login, namespace: istio-system}
spec:
  selector: {matchLabels: {istio: ingressgateway}}
  action: CUSTOM
  provider: {name: doorman}
  rules: [{to: [{operation: {hosts: [staff.test]}}]}]
---
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: token, namespace: istio-system}
spec:
  selector: {matchLabels: {istio: ingressgateway}}
  action: DENY
  rules: [{from: [{source: {notRequestPrincipals: ["*"]}}], to: [{operation: {hosts: [staff.test]}}]}]
