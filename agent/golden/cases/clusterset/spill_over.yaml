# The demand is 150 % of the local capacity. Only endpoints change, and the zone of a client does not override their weights.
kind: Settings
demand: 150
---
apiVersion: multicluster.x-k8s.io/v1alpha1
kind: ServiceExport
metadata: {name: web, namespace: demo, annotations: {isthmus.dev/capacity: 50rps}}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: demo}
spec:
  clusterIP: 10.96.0.1
  ports: [{name: http, port: 80}]
  selector: {app: web}
  trafficDistribution: PreferClose
