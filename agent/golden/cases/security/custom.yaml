# An external authorizer.
kind: Settings
authorizer: demo/db:9187
---
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: custom, namespace: demo}
spec:
  selector: {matchLabels: {app: web}}
  action: CUSTOM
  provider: {name: authorizer}
  rules: [{}]
