# A pod on another node is only a peer.
apiVersion: v1
kind: Pod
metadata: {name: db-2, namespace: demo, labels: {app: db, isthmus.dev/dataplane-mode: ambient}}
spec:
  serviceAccountName: db
  nodeName: b
status: {podIP: 10.1.0.7}
