# Policies that rely on the namespace, the identity and the ports of the ingress gateway.
apiVersion: networking.istio.io/v1
kind: Gateway
metadata: {name: front, namespace: orchard}
spec:
  selector: {istio: ingressgateway}
  servers:
    - {port: {number: 80, name: public, protocol: HTTP}, hosts: ["*"]}
    - {port: {number: 8085, name: inside, protocol: HTTP}, hosts: ["*"]}
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: front, namespace: orchard}
spec:
  hosts: ["*"]
  gateways: [front]
  http: [{route: [{destination: {host: ledger, port: {number: 9080}}}]}]
---
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: ledger, namespace: orchard}
spec:
  rules:
    - from: [{source: {principals: [cluster.local/ns/istio-system/sa/istio-ingressgateway-service-account]}}]
---
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: staff, namespace: istio-system}
spec:
  selector: {matchLabels: {istio: ingressgateway}}
  action: DENY
  rules:
    - from: [{source: {notRemoteIpBlocks: [192.0.2.0/24]}}]
      to: [{operation: {paths: [/staff*], ports: ["8080"]}}]
---
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: doorman, namespace: orchard}
spec:
  action: CUSTOM
  provider: {name: doorman}
  rules: [{}]
