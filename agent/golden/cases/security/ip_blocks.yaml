# Conditions on addresses.
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: web, namespace: demo}
spec:
  selector: {matchLabels: {app: web}}
  rules: [{from: [{source: {ipBlocks: [10.1.0.0/16], notRemoteIpBlocks: [10.1.0.7]}}]}]
