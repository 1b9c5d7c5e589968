# A misspelled `MUTUAL` must not open a listener, and a misspelled port name must be reported.
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: demo}
spec:
  gatewayClassName: isthmus
  listeners:
  - {name: http, port: 80, protocol: HTTP}
  - name: https
    port: 443
    protocol: HTTPS
    tls: {certificateRefs: [{name: www}], options: {gateway.istio.io/tls-terminate-mode: mutual}}
---
apiVersion: v1
kind: Secret
metadata: {name: www, namespace: demo}
stringData: {tls.crt: chain, tls.key: key}
---
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata: {name: web, namespace: demo}
spec:
  targetRefs: [{group: "", kind: Service, name: web, sectionName: htpp}]
  validation: {hostname: web.internal, wellKnownCACertificates: System}
