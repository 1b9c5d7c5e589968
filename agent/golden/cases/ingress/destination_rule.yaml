# The gateway follows a DestinationRule.
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: web, namespace: demo}
spec:
  host: web.demo.svc.cluster.local
  trafficPolicy:
    loadBalancer: {consistentHash: {httpHeaderName: user}}
