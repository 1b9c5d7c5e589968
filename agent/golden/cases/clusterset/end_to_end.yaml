# The workloads of west terminate mTLS.
cluster: west
apiVersion: multicluster.x-k8s.io/v1alpha1
kind: ServiceExport
metadata: {name: web, namespace: demo, annotations: {isthmus.dev/mtls: EndToEnd}}
