# A pod names a waypoint that does not exist.
apiVersion: v1
kind: Pod
metadata: {name: db-1, namespace: demo, labels: {app: db, isthmus.dev/dataplane-mode: ambient, isthmus.dev/use-waypoint: missing}}
spec:
  serviceAccountName: db
  nodeName: a
status: {podIP: 10.1.0.3}
