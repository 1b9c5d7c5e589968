# A policy on identities and ports.
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: db, namespace: demo}
spec:
  selector: {matchLabels: {app: db}}
  rules: [{from: [{source: {namespaces: [shop]}}], to: [{operation: {ports: ["5432"]}}]}]
