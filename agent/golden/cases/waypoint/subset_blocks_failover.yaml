# As `route_blocks_failover`, but the route only selects a subset. Without it, ambient clients would
# reach each version in west.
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
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: db, namespace: demo}
spec:
  host: db
  subsets: [{name: v1, labels: {version: v1}}]
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: db, namespace: demo}
spec:
  hosts: [db]
  http: [{route: [{destination: {host: db, subset: v1}}]}]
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
