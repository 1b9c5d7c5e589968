# The export of west does not include this cluster.
cluster: west
apiVersion: multicluster.x-k8s.io/v1alpha1
kind: ServiceExport
metadata: {name: web, namespace: demo, annotations: {isthmus.dev/scope: south}}
