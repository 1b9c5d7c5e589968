# An empty policy denies all clients.
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: none, namespace: demo}
spec: {}
