# A client with its own DestinationRule still uses the waypoint.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: db, namespace: demo}
spec:
  parentRefs: [{group: "", kind: Service, name: db, port: 9187}]
  rules: [{timeouts: {request: 3s}, backendRefs: [{name: db, port: 9187}]}]
---
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: db, namespace: shop}
spec:
  host: db.demo.svc.cluster.local
  workloadSelector: {matchLabels: {app: till}}
  trafficPolicy:
    tls: {mode: DISABLE}
