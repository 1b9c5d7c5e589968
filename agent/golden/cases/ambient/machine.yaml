# A virtual machine.
apiVersion: networking.istio.io/v1
kind: WorkloadEntry
metadata: {name: vm, namespace: demo, uid: vm, labels: {machines.isthmus.dev/group: db}, annotations: {machines.isthmus.dev/token-hash: "00", machines.isthmus.dev/ready: "true"}}
spec:
  address: 10.1.0.7
  serviceAccount: vm
  ports: {tcp: 5432}
