# A ReferenceGrant allows one of two pods of shop. The export applies the policy of that pod.
apiVersion: v1
kind: Service
metadata: {name: borrowed, namespace: team}
spec:
  clusterIP: 10.96.0.9
  ports: [{name: http, port: 80}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata:
  name: borrowed
  namespace: team
  labels: {kubernetes.io/service-name: borrowed, endpointslice.kubernetes.io/managed-by: endpointslice-controller.k8s.io}
addressType: IPv4
ports: [{name: http, port: 8080}]
endpoints:
- {addresses: [10.1.0.5]}
- {addresses: [10.1.0.6]}
---
apiVersion: multicluster.x-k8s.io/v1alpha1
kind: ServiceExport
metadata: {name: borrowed, namespace: team}
---
apiVersion: gateway.networking.k8s.io/v1
kind: ReferenceGrant
metadata: {name: team, namespace: shop}
spec:
  from: [{group: "", kind: Service, namespace: team}]
  to: [{group: "", kind: Pod, name: cart}]
---
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: cart, namespace: shop}
spec:
  selector: {matchLabels: {app: cart}}
  rules: [{from: [{source: {principals: [west.lab/ns/shop/sa/web]}}]}]
