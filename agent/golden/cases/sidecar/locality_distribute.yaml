# Shares for zones.
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: web, namespace: demo}
spec:
  host: web.demo.svc.cluster.local
  trafficPolicy:
    loadBalancer: {localityLbSetting: {distribute: [{from: "*", to: {europe/zone-a/*: 80, europe/zone-b/*: 20}}]}}
