# A TCP route for the clients of one namespace.
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: db, namespace: shop}
spec:
  hosts: [db.demo.svc.cluster.local]
  exportTo: ["."]
  tcp: [{route: [{destination: {host: replica.demo.svc.cluster.local}}]}]
