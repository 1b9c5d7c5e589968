# Shares for zones, for the clients of one namespace.
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: web, namespace: shop}
spec:
  host: web.demo.svc.cluster.local
  trafficPolicy:
    loadBalancer: {localityLbSetting: {distribute: [{from: "*", to: {europe/zone-a/*: 80, europe/zone-b/*: 20}}]}}
