# Requests leave through the egress gateway, which authorizes the client and originates TLS. It also forwards TLS by the SNI.
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: vendor, namespace: orchard}
spec:
  hosts: [api.vendor.test]
  resolution: DNS
  ports: [{number: 80, name: http, protocol: HTTP}, {number: 443, name: tls, protocol: TLS}]
---
apiVersion: networking.istio.io/v1
kind: Gateway
metadata: {name: exit, namespace: orchard}
spec:
  selector: {istio: egressgateway}
  servers:
    - {port: {number: 80, name: mesh, protocol: HTTPS}, hosts: [api.vendor.test], tls: {mode: ISTIO_MUTUAL}}
    - {port: {number: 443, name: tls, protocol: TLS}, hosts: [api.vendor.test], tls: {mode: PASSTHROUGH}}
---
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: exit, namespace: orchard}
spec:
  host: istio-egressgateway.istio-system.svc.cluster.local
  subsets: [{name: vendor, trafficPolicy: {tls: {mode: ISTIO_MUTUAL, sni: api.vendor.test}}}]
---
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: vendor, namespace: orchard}
spec:
  host: api.vendor.test
  subsets: [{name: encrypted, trafficPolicy: {tls: {mode: SIMPLE, credentialName: vendor}}}]
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: vendor, namespace: orchard}
spec:
  hosts: [api.vendor.test]
  gateways: [mesh, exit]
  http:
    - match: [{gateways: [mesh], port: 80}]
      route: [{destination: {host: istio-egressgateway.istio-system.svc.cluster.local, subset: vendor, port: {number: 80}}}]
    - match: [{gateways: [exit], port: 80}]
      route: [{destination: {host: api.vendor.test, subset: encrypted, port: {number: 443}}}]
  tls:
    - match: [{gateways: [mesh], sniHosts: [api.vendor.test]}]
      route: [{destination: {host: istio-egressgateway.istio-system.svc.cluster.local, port: {number: 443}}}]
    - match: [{gateways: [exit], sniHosts: [api.vendor.test]}]
      route: [{destination: {host: api.vendor.test, port: {number: 443}}}]
---
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: exit, namespace: istio-system}
spec:
  selector: {matchLabels: {istio: egressgateway}}
  rules:
    - {from: [{source: {namespaces: [orchard]}}], to: [{operation: {paths: [/ours]}}]}
    - {from: [{source: {namespaces: [barn]}}], to: [{operation: {paths: [/theirs]}}]}
    - to: [{operation: {ports: ["8443"]}}]
