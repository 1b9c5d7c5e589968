# A policy for some pods of an exported Service.
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: web, namespace: demo}
spec:
  selector: {matchLabels: {version: v2}}
  rules: [{from: [{source: {principals: [cluster.local/ns/shop/sa/cart]}}]}]
