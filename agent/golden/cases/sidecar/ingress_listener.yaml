# A Sidecar that forwards a port to loopback, with limits.
apiVersion: networking.istio.io/v1
kind: Sidecar
metadata: {name: web, namespace: demo}
spec:
  workloadSelector: {labels: {app: web}}
  ingress: [{port: {number: 8080, protocol: HTTP, name: http}, defaultEndpoint: "127.0.0.1:3000"}]
  inboundConnectionPool: {http: {http1MaxPendingRequests: 5}}
