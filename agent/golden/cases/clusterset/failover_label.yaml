# With the label, the local name of one Service also has the endpoints of west.
apiVersion: v1
kind: Service
metadata: {name: web, namespace: demo, labels: {isthmus.dev/cluster-local: failover}}
spec:
  clusterIP: 10.96.0.1
  ports: [{name: http, port: 80}]
  selector: {app: web}
