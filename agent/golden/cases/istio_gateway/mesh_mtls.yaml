# A server for the identities of the mesh.
apiVersion: networking.istio.io/v1
kind: Gateway
metadata: {name: edge, namespace: demo}
spec:
  selector: {istio: ingressgateway}
  servers: [{port: {number: 443, name: main, protocol: HTTPS}, hosts: [www.example.com], tls: {mode: ISTIO_MUTUAL}}]
