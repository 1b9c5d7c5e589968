# Valid and invalid exports of every kind.
kind: Namespace
metadata: {name: demo}
---
# Two ports, two zones, a slice port with another name, an endpoint in two slices.
kind: Service
metadata: {name: shop, namespace: demo}
spec:
  type: NodePort
  clusterIP: 10.96.0.9
  sessionAffinity: ClientIP
  ports:
  - {name: http, port: 80, targetPort: 8080}
  - {name: api, port: 9000, appProtocol: kubernetes.io/h2c}
  - {name: dns, port: 53, protocol: UDP}
---
kind: EndpointSlice
addressType: IPv4
metadata: {name: shop-a, namespace: demo, labels: {kubernetes.io/service-name: shop}}
ports:
- {name: http, port: 8080}
- {name: api, port: 9090}
- {name: dns, port: 5353, protocol: UDP}
- {name: other, port: 1}
endpoints:
- {addresses: [10.1.0.1], zone: a, conditions: {}}
- {addresses: [10.1.0.2], zone: b, conditions: {ready: true}}
- {addresses: [10.1.0.3], zone: b, conditions: {ready: false}}
---
kind: EndpointSlice
addressType: IPv4
metadata: {name: shop-b, namespace: demo, labels: {kubernetes.io/service-name: shop}}
ports:
- {name: http, port: 8080}
- {name: api, port: 9090}
endpoints:
- {addresses: [10.1.0.2], zone: b}
---
kind: ServiceExport
metadata: {name: shop, namespace: demo}
spec:
  exportedLabels: {team: shop}
  exportedAnnotations: {example.com/tier: gold}
---
kind: Service
metadata: {name: db, namespace: demo}
spec:
  clusterIP: None
  ports: [{name: pg, port: 5432}]
---
kind: EndpointSlice
addressType: IPv4
metadata: {name: db-1, namespace: demo, labels: {kubernetes.io/service-name: db}}
ports: [{name: pg, port: 5432}]
endpoints:
- {addresses: [10.1.1.1], hostname: db-0}
- {addresses: [10.1.1.2]}
- {addresses: [10.1.1.3], hostname: db-2, conditions: {ready: false}}
---
kind: EndpointSlice
addressType: IPv6
metadata: {name: db-2, namespace: demo, labels: {kubernetes.io/service-name: db}}
ports: [{name: pg, port: 5432}]
endpoints:
- {addresses: ["fd00::1"], hostname: db-0}
---
kind: ServiceExport
metadata: {name: db, namespace: demo}
---
kind: Service
metadata: {name: vault, namespace: demo}
spec:
  ports: [{port: 8200}]
---
kind: EndpointSlice
addressType: IPv4
metadata: {name: vault-1, namespace: demo, labels: {kubernetes.io/service-name: vault}}
ports: [{port: 8200}]
endpoints:
- {addresses: [10.1.2.1]}
---
kind: ServiceExport
metadata:
  name: vault
  namespace: demo
  annotations:
    isthmus.dev/mtls: EndToEnd
    isthmus.dev/scope: "west, south"
    isthmus.dev/identities: "spiffe://east.lab/ns/demo/sa/vault"
---
kind: Service
metadata: {name: idle, namespace: demo}
spec:
  ports: [{name: grpc-api, port: 7000}]
---
kind: ServiceExport
metadata: {name: idle, namespace: demo, annotations: {isthmus.dev/mtls: EndToEnd}}
---
kind: Service
metadata: {name: elsewhere, namespace: demo}
spec: {type: ExternalName, externalName: example.com}
---
kind: ServiceExport
metadata: {name: elsewhere, namespace: demo}
---
kind: ServiceExport
metadata: {name: nothing, namespace: demo}
---
kind: Service
metadata: {name: lost, namespace: nowhere}
spec:
  ports: [{port: 80}]
---
kind: ServiceExport
metadata: {name: lost, namespace: nowhere}
---
kind: Service
metadata: {name: unexported, namespace: demo}
spec:
  ports: [{port: 80}]
