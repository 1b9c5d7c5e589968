# A mesh-wide policy denies a namespace.
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: shop, namespace: isthmus-system}
spec:
  action: DENY
  rules: [{from: [{source: {namespaces: [shop]}}]}]
