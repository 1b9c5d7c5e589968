# A Service with session affinity.
apiVersion: v1
kind: Service
metadata: {name: web, namespace: demo}
spec:
  clusterIP: 10.96.0.1
  ports: [{name: http, port: 80}]
  selector: {app: web}
  sessionAffinity: ClientIP
