# A condition on requests without a waypoint.
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: db, namespace: demo}
spec:
  selector: {matchLabels: {app: db}}
  rules: [{to: [{operation: {methods: [GET]}}]}]
