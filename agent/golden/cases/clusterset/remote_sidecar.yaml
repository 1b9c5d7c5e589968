# The endpoint in west has a sidecar.
cluster: west
apiVersion: v1
kind: Pod
metadata: {name: web-1, namespace: demo, labels: {app: web, version: v2}}
spec:
  serviceAccountName: web
  nodeName: a
status: {podIP: 10.2.0.1}
