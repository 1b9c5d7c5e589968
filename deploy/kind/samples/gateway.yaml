# For docs/tasks/ingress.md: clients outside of the mesh reach services at https://shop.example.com.
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: public, namespace: shop}
spec:
  gatewayClassName: isthmus
  listeners:
    - name: https
      port: 443
      protocol: HTTPS
      hostname: "*.example.com"
      tls: {certificateRefs: [{name: example-com}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: public, namespace: shop}
spec:
  parentRefs: [{name: public}]
  hostnames: [shop.example.com]
  rules:
    - backendRefs: [{name: web, port: 80}]
    - matches: [{path: {value: /whoami}}]
      backendRefs: [{group: multicluster.x-k8s.io, kind: ServiceImport, name: whoami, namespace: demo, port: 80}]
---
# Lets routes in `shop` use the service of the clusterset in `demo`.
apiVersion: gateway.networking.k8s.io/v1
kind: ReferenceGrant
metadata: {name: shop, namespace: demo}
spec:
  from: [{group: gateway.networking.k8s.io, kind: HTTPRoute, namespace: shop}]
  to: [{group: multicluster.x-k8s.io, kind: ServiceImport, name: whoami}]
