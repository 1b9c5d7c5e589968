# Plaintext for the clients that a selector names.
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: web, namespace: shop}
spec:
  host: web.demo.svc.cluster.local
  workloadSelector: {matchLabels: {app: cart}}
  trafficPolicy:
    tls: {mode: DISABLE}
