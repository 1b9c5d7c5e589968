# Load balancing, circuit breakers, outlier detection and TLS modes.
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: web, namespace: demo}
spec:
  host: web
  trafficPolicy:
    loadBalancer: {consistentHash: {httpHeaderName: x-user}}
    connectionPool: {tcp: {maxConnections: 5}, http: {idleTimeout: 9s}}
    outlierDetection: {consecutive5xxErrors: 3}
  subsets: [{name: plain, labels: {version: v2}, trafficPolicy: {tls: {mode: DISABLE}}}]
---
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: db, namespace: demo}
spec:
  host: db
  trafficPolicy: {portLevelSettings: [{port: {number: 5432}, tls: {mode: SIMPLE, sni: db.test}}]}
