# An entry that selects a pod and a WorkloadEntry.
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: api, namespace: demo}
spec:
  hosts: [api.example.com]
  ports: [{number: 8080, name: http, protocol: HTTP}]
  resolution: STATIC
  exportTo: ["."]
  location: MESH_INTERNAL
  workloadSelector: {labels: {version: v2}}
---
apiVersion: networking.istio.io/v1
kind: WorkloadEntry
metadata: {name: vm, namespace: demo}
spec:
  address: 198.51.100.4
  serviceAccount: vm
  labels: {version: v2}
