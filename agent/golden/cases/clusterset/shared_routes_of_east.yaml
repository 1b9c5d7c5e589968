# East shares the first route. The others would reach another namespace, a Secret, or a Service without an export.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: web, namespace: demo, labels: {isthmus.dev/share: clusterset}}
spec:
  parentRefs: [{group: "", kind: Service, name: web}]
  rules: [{backendRefs: [{name: web, port: 80}], timeouts: {request: 3s}}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: foreign, namespace: demo, labels: {isthmus.dev/share: clusterset}}
spec:
  parentRefs: [{group: "", kind: Service, name: web}]
  rules: [{matches: [{path: {value: /cart}}], backendRefs: [{name: cart, namespace: shop, port: 80}]}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: private, namespace: demo, labels: {isthmus.dev/share: clusterset}}
spec:
  parentRefs: [{group: "", kind: Service, name: web}]
  rules: [{matches: [{path: {value: /db}}], backendRefs: [{name: db, port: 9187}]}]
---
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: web, namespace: demo, labels: {isthmus.dev/share: clusterset}}
spec:
  host: web.demo.svc.clusterset.local
  trafficPolicy: {tls: {mode: MUTUAL, credentialName: key}}
