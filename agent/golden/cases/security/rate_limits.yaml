# A local and a global rate limit.
apiVersion: isthmus.dev/v1alpha1
kind: RateLimitPolicy
metadata: {name: web, namespace: demo}
spec:
  selector: {matchLabels: {app: web}}
  limits: [{requests: 10, perClient: true}, {requests: 1000, seconds: 60, scope: ClusterSet}]
