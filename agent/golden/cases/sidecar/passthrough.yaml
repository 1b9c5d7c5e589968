# kube-proxy selects the endpoint.
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: web, namespace: demo}
spec:
  host: web.demo.svc.cluster.local
  trafficPolicy:
    loadBalancer: {simple: PASSTHROUGH}
