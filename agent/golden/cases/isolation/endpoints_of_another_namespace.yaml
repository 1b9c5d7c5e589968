# A slice lists a pod and a Service of demo. The export, sidecars and the shared gateway use only the external endpoint, and the gateway
# does not leave the choice to kube-proxy.
apiVersion: v1
kind: Service
metadata: {name: borrowed, namespace: team}
spec:
  clusterIP: 10.96.0.9
  ports: [{name: http, port: 80}]
  internalTrafficPolicy: Local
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
- {addresses: [10.1.0.1], targetRef: {kind: Pod, namespace: team, name: own}}
- {addresses: [10.96.0.2]}
- {addresses: [198.51.100.2]}
---
apiVersion: multicluster.x-k8s.io/v1alpha1
kind: ServiceExport
metadata: {name: borrowed, namespace: team}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: demo}
spec:
  gatewayClassName: isthmus
  listeners: [{name: http, port: 80, protocol: HTTP, allowedRoutes: {namespaces: {from: All}}}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: borrowed, namespace: team}
spec:
  parentRefs: [{name: edge, namespace: demo}]
  rules: [{backendRefs: [{name: borrowed, port: 80}]}]
