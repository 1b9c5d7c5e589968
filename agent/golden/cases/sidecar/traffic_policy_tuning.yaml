# TCP timeouts, a retry budget and the PROXY protocol; HTTP/2 pings and a warmup.
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: db, namespace: demo}
spec:
  host: db
  trafficPolicy:
    connectionPool: {tcp: {idleTimeout: 10m, maxConnectionDuration: 2h}}
    retryBudget: {percent: 12.5, budgetInterval: 2s}
    proxyProtocol: {version: V2}
---
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: ledger, namespace: demo}
spec:
  hosts: [ledger.example.com]
  ports: [{number: 7000, name: grpc, protocol: GRPC}]
  resolution: STATIC
  endpoints: [{address: 192.0.2.7}]
---
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: ledger, namespace: demo}
spec:
  host: ledger.example.com
  trafficPolicy:
    connectionPool: {http: {http2KeepAlive: {interval: 20s, timeout: 4s}}}
    loadBalancer: {warmup: {duration: 1m, minimumPercent: 5, aggression: 1.5}}
