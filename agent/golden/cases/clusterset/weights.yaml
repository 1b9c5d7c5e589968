# A FailoverPolicy with weights.
apiVersion: isthmus.dev/v1alpha1
kind: FailoverPolicy
metadata: {name: web, namespace: demo}
spec:
  services: [web]
  weights: {east: 3, west: 1}
