# A Sidecar that lists hosts, but allows other destinations.
apiVersion: networking.istio.io/v1
kind: Sidecar
metadata: {name: default, namespace: shop}
spec:
  egress: [{hosts: [demo/web.demo.svc.cluster.local]}]
