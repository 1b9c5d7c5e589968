# Only the client in shop hashes, with its own key. The rule of team changes nothing for others.
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: private, namespace: a-team}
spec:
  host: web.demo.svc.cluster.local
  workloadSelector: {matchLabels: {app: team}}
  trafficPolicy: {loadBalancer: {consistentHash: {httpHeaderName: x-team}}}
---
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: private, namespace: shop}
spec:
  host: web.demo.svc.cluster.local
  workloadSelector: {matchLabels: {app: cart}}
  trafficPolicy: {loadBalancer: {consistentHash: {httpHeaderName: x-shop}}}
