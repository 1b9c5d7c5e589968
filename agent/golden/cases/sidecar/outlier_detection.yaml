# Outlier detection, which enables localities with Istio's semantics.
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: web, namespace: demo}
spec:
  host: web.demo.svc.cluster.local
  trafficPolicy:
    outlierDetection: {consecutiveGatewayErrors: 3}
