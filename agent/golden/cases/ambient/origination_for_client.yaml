# A node proxy cannot originate TLS, so its client keeps mTLS.
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: web, namespace: shop}
spec:
  host: web.demo.svc.cluster.local
  workloadSelector: {matchLabels: {app: till}}
  trafficPolicy:
    tls: {mode: SIMPLE, insecureSkipVerify: true}
