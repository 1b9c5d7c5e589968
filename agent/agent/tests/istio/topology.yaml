# The cluster of all cases in this directory. ../it/istio_cases/case.rs describes their format.

# Each host has its own network and a server. A host with a namespace is a pod. Its service account is its label `app` by default.
# An Envoy that is `on_demand` starts with the first case that sends requests from its pod, or that has a Gateway.
hosts:
  client: {addresses: [10.0.0.10], namespace: demo, labels: {app: client, version: v1}, proxy: sidecar}
  guest: {addresses: [10.0.0.11], namespace: other, labels: {app: guest, version: v1}, proxy: sidecar, on_demand: true}
  web-v1: {addresses: [10.0.0.21], namespace: demo, labels: {app: web, version: v1}, proxy: sidecar}
  web-v2: {addresses: [10.0.0.22], namespace: demo, labels: {app: web, version: v2}, proxy: sidecar}
  plain-v1: {addresses: [10.0.0.31], namespace: demo, labels: {app: plain, version: v1}}
  plain-v2: {addresses: [10.0.0.32], namespace: demo, labels: {app: plain, version: v2}}
  plain-v3: {addresses: [10.0.0.33], namespace: demo, labels: {app: plain, version: v3}}
  store: {addresses: [10.0.0.41], namespace: other, labels: {app: store, version: v1}}
  authorizer: {addresses: [10.0.0.42], namespace: demo, labels: {app: authorizer}}
  gateway:
    addresses: [10.0.0.50]
    namespace: istio-system
    account: istio-ingressgateway-service-account
    labels: {app: istio-ingressgateway, istio: ingressgateway, app.kubernetes.io/managed-by: isthmus-gateway}
    proxy: gateway
    on_demand: true
  # Envoys resolve NAME.example.com to the first address of a host that is no pod.
  internet: {addresses: [198.51.100.1]}
  external: {addresses: [203.0.113.1, 203.0.113.100]}
  external-2: {addresses: [203.0.113.2]}

# The table [sidecars] of the agent.
settings:
  proxy_image: envoy
  semantics: istio
  envoy_filter_namespaces: ['*']
  ingress:
    gateways:
    - name: istio-ingressgateway
      namespace: istio-system
      labels: {istio: ingressgateway}
      ports:
      - {name: http2, port: 80, target_port: 8080}
      - {name: https, port: 443, target_port: 8443}
      - {name: tcp, port: 31400}
      - {name: tls, port: 15443}
  authorizers:
    grpc: {service: 'demo/authorizer:81', protocol: grpc, timeout_millis: 5000}
    http:
      service: demo/authorizer:80
      protocol: http
      timeout_millis: 5000
      request_headers: [x-user, cookie]
      forwarded_headers: [authorization, x-decided]
      refusal_headers: [x-decided]

resources:
  Service web:
    clusterIP: 10.96.0.1
    selector: {app: web}
    ports: &ports
    - {name: http, port: 80, targetPort: 8080}
    - {name: http2, port: 81, targetPort: 8081}
    - {name: grpc, port: 82, targetPort: 8082}
    - {name: grpc-web, port: 83, targetPort: 8083}
    - {name: tcp, port: 90, targetPort: 9090}
    - {name: auto, port: 91, targetPort: 9091}
    - {name: tcp-greeting, port: 92, targetPort: 9092}
    - {name: https, port: 443, targetPort: 8443}
  Service plain: {clusterIP: 10.96.0.2, selector: {app: plain}, ports: *ports}
  Service other/store: {clusterIP: 10.96.0.3, selector: {app: store}, ports: *ports}
  Service client: {clusterIP: 10.96.0.4, selector: {app: client}, ports: *ports}
  Service headless:
    clusterIP: None
    selector: {app: plain}
    ports:
    - {name: http-80, port: 80}
    - {name: http, port: 8080}
    - {name: http2, port: 8081}
    - {name: grpc, port: 8082}
    - {name: tcp, port: 9090}
    - {name: auto, port: 9091}
    - {name: tcp-greeting, port: 9092}
    - {name: https, port: 8443}
  Service authorizer:
    clusterIP: 10.96.0.5
    selector: {app: authorizer}
    ports: [{name: http, port: 80, targetPort: 8000}, {name: grpc, port: 81, targetPort: 8001}]
  Service istio-system/istio-ingressgateway:
    clusterIP: 10.96.0.6
    selector: {istio: ingressgateway}
    ports:
    - {name: http2, port: 80, targetPort: 8080}
    - {name: https, port: 443, targetPort: 8443}
    - {name: tcp, port: 31400}
    - {name: tls, port: 15443}
