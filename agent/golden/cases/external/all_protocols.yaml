# Each resolution of a ServiceEntry. The one in the namespace of the client takes precedence.
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: api, namespace: another}
spec:
  hosts: [api.example.com]
  ports: [{number: 80, name: http, protocol: HTTP}]
  resolution: DNS_ROUND_ROBIN
---
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: api, namespace: demo}
spec:
  hosts: [api.example.com]
  ports: [{number: 80, name: http, protocol: HTTP, targetPort: 443}]
  resolution: DNS
---
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: api, namespace: demo}
spec:
  host: api.example.com
  trafficPolicy: {tls: {mode: SIMPLE}}
---
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: wildcard, namespace: demo}
spec:
  hosts: ["*.example.org"]
  ports: [{number: 443, name: tls, protocol: TLS}]
  resolution: NONE
---
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: machines, namespace: demo}
spec:
  hosts: [vm.example.com]
  addresses: [192.0.2.1]
  location: MESH_INTERNAL
  ports: [{number: 7000, name: tcp, protocol: TCP}]
  resolution: STATIC
  workloadSelector: {labels: {version: v2}}
---
apiVersion: networking.istio.io/v1
kind: WorkloadEntry
metadata: {name: vm, namespace: demo}
spec:
  address: 192.0.2.7
  labels: {version: v2}
  serviceAccount: vm
