# The cluster prefers IPv6. One exporter has only IPv4, and the other an address that EndpointSlices do not allow.
kind: Federation
families: [IPv6, IPv4]
gateways: [10.9.0.1, "fd00:9::1"]
exports:
- cluster: west
  service: demo/db
  age: 1
  headless: true
  ports: ["sql:5432/TCP"]
  families: [IPv4, IPv6]
  labels: {team: db}
  annotations: {example.com/owner: "Ada"}
  endpoints:
  - {address: 10.2.0.2, hostname: db-1, zone: b, not_ready: true}
  - {address: 10.2.0.1, hostname: db-0, zone: a}
  - {address: "fd00:2::1", hostname: db-0, zone: a}
  - {address: 127.0.0.1, hostname: evil}
- cluster: south
  service: demo/db
  age: 2
  headless: true
  ports: ["sql:5432/TCP"]
  families: [IPv4]
  labels: {team: db}
  annotations: {example.com/owner: "Ada"}
  endpoints:
  - {address: 10.3.0.1}
---
kind: Namespace
metadata: {name: demo}
