# A policy that names a Service is a second stage at its pods.
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: db, namespace: demo}
spec:
  targetRefs: [{group: "", kind: Service, name: db}]
  rules: [{from: [{source: {namespaces: [shop]}}]}]
