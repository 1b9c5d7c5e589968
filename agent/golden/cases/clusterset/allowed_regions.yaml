# A FailoverPolicy keeps traffic in its region.
apiVersion: isthmus.dev/v1alpha1
kind: FailoverPolicy
metadata: {name: web, namespace: demo}
spec:
  services: [web]
  allowedRegions: [europe]
