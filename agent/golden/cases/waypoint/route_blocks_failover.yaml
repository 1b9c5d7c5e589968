# A policy of west keeps the waypoint from its pods. Ambient clients would lose the rewrite there, so
# their HTTP connections have no target, and the agent reports the Service.
apiVersion: v1
kind: Service
metadata: {name: db, namespace: demo, labels: {isthmus.dev/cluster-local: failover}}
spec:
  clusterIP: 10.96.0.2
  ports: [{name: http, port: 9187}]
  selector: {app: db}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: db, namespace: demo, labels: {kubernetes.io/service-name: db}}
addressType: IPv4
ports: [{name: http, port: 9187}]
endpoints: []
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: db, namespace: demo}
spec:
  parentRefs: [{group: "", kind: Service, name: db, port: 9187}]
  rules:
  - filters: [{type: URLRewrite, urlRewrite: {path: {type: ReplacePrefixMatch, replacePrefixMatch: /v2}}}]
    backendRefs: [{name: db, port: 9187}]
---
cluster: west
apiVersion: v1
kind: Service
metadata: {name: db, namespace: demo}
spec:
  clusterIP: 10.96.0.2
  ports: [{name: http, port: 9187}]
  selector: {app: db}
---
cluster: west
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: db, namespace: demo, labels: {kubernetes.io/service-name: db}}
addressType: IPv4
ports: [{name: http, port: 9187}]
endpoints:
- {addresses: [10.2.0.3]}
---
cluster: west
apiVersion: multicluster.x-k8s.io/v1alpha1
kind: ServiceExport
metadata: {name: db, namespace: demo}
---
cluster: west
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: db, namespace: demo}
spec:
  rules: [{from: [{source: {namespaces: [demo]}}]}]
