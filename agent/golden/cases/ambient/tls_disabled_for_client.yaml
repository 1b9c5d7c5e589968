# Plaintext for one ambient client.
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: web, namespace: shop}
spec:
  host: web.demo.svc.cluster.local
  workloadSelector: {matchLabels: {app: till}}
  trafficPolicy:
    tls: {mode: DISABLE}
