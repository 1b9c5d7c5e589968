# An external authorizer for the Gateway.
kind: Settings
authorizer: demo/db:9187
---
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: custom, namespace: demo}
spec:
  targetRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: edge}]
  action: CUSTOM
  provider: {name: authorizer}
  rules: [{}]
