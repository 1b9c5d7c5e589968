# Static endpoints behind an address.
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: api, namespace: demo}
spec:
  hosts: [api.example.com]
  ports: [{number: 5000, name: tcp, protocol: TCP}]
  resolution: STATIC
  exportTo: ["."]
  addresses: [198.51.100.1]
  endpoints: [{address: 198.51.100.2, weight: 3}, {address: 198.51.100.3}]
