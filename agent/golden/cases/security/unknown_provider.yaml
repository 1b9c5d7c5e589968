# A CUSTOM policy whose provider is not configured.
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: custom, namespace: demo}
spec:
  action: CUSTOM
  provider: {name: missing}
  rules: [{}]
