# The Envoy of this cluster is in front of the service `guarded`. Edit and save this file: the agent applies changes at once.
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata:
  name: guarded
  namespace: demo
spec:
  selector:
    matchLabels: {app: guarded}
  action: DENY
  rules:
    - to: [operation: {ports: ["PORT"], paths: ["/admin*"]}]
