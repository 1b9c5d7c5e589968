# An exported UDP port.
apiVersion: multicluster.x-k8s.io/v1alpha1
kind: ServiceExport
metadata: {name: dns, namespace: demo}
