# A server that redirects to HTTPS.
apiVersion: networking.istio.io/v1
kind: Gateway
metadata: {name: edge, namespace: demo}
spec:
  selector: {istio: ingressgateway}
  servers: [{port: {number: 80, name: main, protocol: HTTP}, hosts: [www.example.com], tls: {httpsRedirect: true}}]
