# The resources of all cases, in the cluster east unless they name another. Pods that are not ambient have a sidecar.
apiVersion: v1
kind: Service
metadata: {name: web, namespace: demo}
spec:
  clusterIP: 10.96.0.1
  ports: [{name: http, port: 80}]
  selector: {app: web}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: web, namespace: demo, labels: {kubernetes.io/service-name: web}}
addressType: IPv4
ports: [{name: http, port: 8080}]
endpoints:
- {addresses: [10.1.0.1], zone: zone-a}
- {addresses: [10.1.0.2], zone: zone-b}
---
apiVersion: multicluster.x-k8s.io/v1alpha1
kind: ServiceExport
metadata: {name: web, namespace: demo}
---
apiVersion: v1
kind: Service
metadata: {name: db, namespace: demo}
spec:
  clusterIP: 10.96.0.2
  ports: [{name: tcp, port: 5432}, {name: http, port: 9187}]
  selector: {app: db}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: db, namespace: demo, labels: {kubernetes.io/service-name: db}}
addressType: IPv4
ports: [{name: tcp, port: 5432}, {name: http, port: 9187}]
endpoints:
- {addresses: [10.1.0.3]}
---
apiVersion: v1
kind: Service
metadata: {name: dns, namespace: demo}
spec:
  clusterIP: 10.96.0.3
  ports: [{name: udp, port: 53, protocol: UDP}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: dns, namespace: demo, labels: {kubernetes.io/service-name: dns}}
addressType: IPv4
ports: [{name: udp, port: 53, protocol: UDP}]
endpoints:
- {addresses: [10.1.0.4]}
---
apiVersion: v1
kind: Pod
metadata: {name: web-1, namespace: demo, labels: {app: web, version: v1}}
spec:
  serviceAccountName: web
  nodeName: a
status: {podIP: 10.1.0.1}
---
apiVersion: v1
kind: Pod
metadata: {name: web-2, namespace: demo, labels: {app: web, version: v2}}
spec:
  serviceAccountName: web
  nodeName: b
status: {podIP: 10.1.0.2}
---
apiVersion: v1
kind: Pod
metadata: {name: db-1, namespace: demo, labels: {app: db, isthmus.dev/dataplane-mode: ambient}}
spec:
  serviceAccountName: db
  nodeName: a
status: {podIP: 10.1.0.3}
---
apiVersion: v1
kind: Pod
metadata: {name: cart, namespace: shop, labels: {app: cart}}
spec:
  serviceAccountName: cart
  nodeName: a
status: {podIP: 10.1.0.5}
---
apiVersion: v1
kind: Pod
metadata: {name: till, namespace: shop, labels: {app: till, isthmus.dev/dataplane-mode: ambient}}
spec:
  serviceAccountName: till
  nodeName: a
status: {podIP: 10.1.0.6}
---
apiVersion: v1
kind: Pod
metadata: {name: node-a, namespace: kube-system, labels: {}}
spec:
  serviceAccountName: isthmus-node
  nodeName: a
status: {podIP: 10.0.0.1}
---
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: isthmus}
spec:
  controllerName: isthmus.dev/gateway
---
cluster: west
apiVersion: v1
kind: Service
metadata: {name: web, namespace: demo}
spec:
  clusterIP: 10.96.0.1
  ports: [{name: http, port: 80}]
  selector: {app: web}
---
cluster: west
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: web, namespace: demo, labels: {kubernetes.io/service-name: web}}
addressType: IPv4
ports: [{name: http, port: 8080}]
endpoints:
- {addresses: [10.2.0.1]}
---
cluster: west
apiVersion: multicluster.x-k8s.io/v1alpha1
kind: ServiceExport
metadata: {name: web, namespace: demo}
