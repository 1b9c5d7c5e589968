# For docs/tasks/routing.md: a second version of `web`, which only some requests reach.
apiVersion: apps/v1
kind: Deployment
metadata: {name: web-2, namespace: shop}
spec:
  selector: {matchLabels: {app: web, version: v2}}
  template:
    metadata: {labels: {app: web, version: v2}}
    spec:
      serviceAccountName: web
      terminationGracePeriodSeconds: 2
      containers:
        - name: web
          image: isthmus-sample:kind
          command: [isthmus-lab, backend, --listen, "0.0.0.0:8080", --cluster, east, --service, web, --pod, web-2]
          ports: [{name: http, containerPort: 8080}]
          readinessProbe: {httpGet: {path: /ready, port: http}, periodSeconds: 1, timeoutSeconds: 5, failureThreshold: 1}
---
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: web, namespace: shop}
spec:
  host: web
  subsets:
    - {name: v1, labels: {version: v1}}
    - {name: v2, labels: {version: v2}}
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: web, namespace: shop}
spec:
  hosts: [web]
  http:
    - match:
        - headers: {end-user: {exact: jason}}
      route:
        - destination: {host: web, subset: v2}
    - route:
        - {destination: {host: web, subset: v1}, weight: 100}
        - {destination: {host: web, subset: v2}, weight: 0}
