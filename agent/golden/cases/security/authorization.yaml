# Each action, a dry run, JWT validation and STRICT mTLS.
apiVersion: security.istio.io/v1
kind: PeerAuthentication
metadata: {name: default, namespace: isthmus-system}
spec:
  mtls: {mode: STRICT}
---
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: allow, namespace: demo}
spec:
  selector: {matchLabels: {app: web}}
  rules:
  - from: [{source: {namespaces: [shop]}}, {source: {requestPrincipals: ["*"]}}]
  - to: [{operation: {methods: [GET]}}]
---
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: deny, namespace: demo}
spec:
  action: DENY
  rules: [{to: [{operation: {paths: [/a], ports: ["8080"]}}]}]
---
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: audit, namespace: demo}
spec:
  action: AUDIT
  rules: [{}]
---
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: trial, namespace: demo, annotations: {istio.io/dry-run: "true"}}
spec:
  action: DENY
  rules: [{}]
---
apiVersion: security.istio.io/v1
kind: RequestAuthentication
metadata: {name: jwt, namespace: demo}
spec:
  jwtRules: [{issuer: example, jwks: '{"keys":[{"kty":"oct","k":"c2VjcmV0"}]}'}]
