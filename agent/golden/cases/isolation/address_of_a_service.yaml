# Entries name the cluster IP of demo/web and of demo/db, and the address of a pod. All three keep their traffic.
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: http, namespace: team}
spec:
  hosts: [http.example.com]
  addresses: [10.96.0.1, 10.1.0.2]
  ports: [{number: 80, name: http, protocol: HTTP}]
  resolution: STATIC
  endpoints: [{address: 198.51.100.2}]
---
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: tcp, namespace: team}
spec:
  hosts: [tcp.example.com]
  addresses: [10.96.0.2]
  ports: [{number: 5432, name: tcp, protocol: TCP}]
  resolution: STATIC
  endpoints: [{address: 198.51.100.2}]
