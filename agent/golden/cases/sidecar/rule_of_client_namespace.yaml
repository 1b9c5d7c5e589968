# A DestinationRule in the namespace of the client.
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: web, namespace: shop}
spec:
  host: web.demo.svc.cluster.local
  trafficPolicy:
    connectionPool: {tcp: {maxConnections: 7}}
