# A ServiceExport without a Service.
apiVersion: multicluster.x-k8s.io/v1alpha1
kind: ServiceExport
metadata: {name: missing, namespace: demo}
