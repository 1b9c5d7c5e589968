# A TCP route for all clients.
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: db, namespace: demo}
spec:
  hosts: [db.demo.svc.cluster.local]
  tcp: [{route: [{destination: {host: replica.demo.svc.cluster.local}}]}]
