# Mirroring to an ambient pod.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: edge, namespace: demo}
spec:
  parentRefs: [{name: edge}]
  rules: [{filters: [{type: RequestMirror, requestMirror: {backendRef: {name: db, port: 9187}}}], backendRefs: [{name: web, port: 80}]}]
