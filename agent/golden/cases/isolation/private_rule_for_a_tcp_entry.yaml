# Only the client in shop has a rule for the host, so connections of other clients to port 5433 keep their destination.
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: db, namespace: isthmus-system}
spec:
  hosts: [db.example.com]
  ports: [{number: 5433, name: tcp, protocol: TCP}]
  resolution: DNS
---
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: private, namespace: shop}
spec:
  host: db.example.com
  workloadSelector: {matchLabels: {app: cart}}
  trafficPolicy: {connectionPool: {tcp: {maxConnections: 5}}}
