# A mesh-wide DestinationRule.
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: all, namespace: isthmus-system}
spec:
  host: "*.cluster.local"
  trafficPolicy:
    loadBalancer: {simple: LEAST_REQUEST}
