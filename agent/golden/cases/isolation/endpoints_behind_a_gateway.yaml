# Routes at the Gateway of demo name the admin port of its Envoy, by address and by name, and a pod of demo. None is reachable.
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: demo}
spec:
  gatewayClassName: isthmus
  listeners: [{name: http, port: 80, protocol: HTTP, allowedRoutes: {namespaces: {from: All}}}]
---
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: admin, namespace: team}
spec:
  hosts: [admin.example.com]
  ports: [{number: 80, name: http, protocol: HTTP}]
  resolution: STATIC
  endpoints: [{address: 127.0.0.1, ports: {http: 15000}}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: admin, namespace: team}
spec:
  parentRefs: [{name: edge, namespace: demo}]
  hostnames: [admin.example.com]
  rules: [{backendRefs: [{group: networking.istio.io, kind: Hostname, name: admin.example.com, port: 80}]}]
---
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: name, namespace: team}
spec:
  hosts: [name.example.com]
  ports: [{number: 80, name: http, protocol: HTTP, targetPort: 15000}]
  resolution: DNS
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: name, namespace: team}
spec:
  parentRefs: [{name: edge, namespace: demo}]
  hostnames: [name.example.com]
  rules: [{backendRefs: [{group: networking.istio.io, kind: Hostname, name: name.example.com, port: 80}]}]
---
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: pod, namespace: team}
spec:
  hosts: [pod.example.com]
  ports: [{number: 80, name: http, protocol: HTTP}]
  resolution: STATIC
  exportTo: ["."]
  endpoints: [{address: 10.1.0.1}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: pod, namespace: team}
spec:
  parentRefs: [{name: edge, namespace: demo}]
  hostnames: [pod.example.com]
  rules: [{backendRefs: [{group: networking.istio.io, kind: Hostname, name: pod.example.com, port: 80}]}]
