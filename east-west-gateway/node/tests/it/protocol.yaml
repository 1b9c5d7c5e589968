# Resources that give a node proxy each kind of condition, pattern and route.
kind: AuthorizationPolicy
metadata: {name: allow}
spec:
  rules:
  - from:
    - source: {principals: ["*", west.lab/*, "*/sa/db"], notNamespaces: [shop], ipBlocks: [10.0.0.0/8], remoteIpBlocks: ["::1"]}
    - source: {serviceAccounts: [demo/db], requestPrincipals: [issuer/*]}
    to: [{operation: {ports: ["8080"], hosts: ["*.demo"], methods: [GET], paths: [/, /api*, "*.css", "/users/{*}"]}}]
    when:
    - {key: destination.ip, values: [10.0.0.1]}
    - {key: connection.sni, values: [outbound*]}
    - {key: "request.headers[user]", values: [ana]}
    - {key: "request.auth.claims[group]", values: [admins]}
---
kind: AuthorizationPolicy
metadata: {name: deny, annotations: {istio.io/dry-run: "true"}}
spec: {action: DENY, rules: [{to: [{operation: {ports: ["22"]}}]}]}
---
kind: RateLimitPolicy
metadata: {name: all}
spec: {limits: [{requests: 10}]}
---
kind: PeerAuthentication
metadata: {name: all}
spec: {mtls: {mode: STRICT}}
