# A policy that names the waypoint.
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: db, namespace: demo}
spec:
  targetRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: way}]
  rules: [{from: [{source: {principals: [cluster.local/ns/shop/sa/cart]}}]}]
