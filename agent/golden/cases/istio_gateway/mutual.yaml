# A server that requires client certificates.
apiVersion: networking.istio.io/v1
kind: Gateway
metadata: {name: edge, namespace: demo}
spec:
  selector: {istio: ingressgateway}
  servers: [{port: {number: 443, name: main, protocol: HTTPS}, hosts: [www.example.com], tls: {mode: MUTUAL, credentialName: www}}]
---
apiVersion: v1
kind: Secret
metadata: {name: www, namespace: isthmus-system}
stringData: {tls.crt: chain, tls.key: key, ca.crt: ca}
