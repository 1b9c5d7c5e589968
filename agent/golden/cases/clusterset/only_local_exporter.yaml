# Only east exports the Service. An Envoy outside of the mesh still ejects its failing endpoints.
apiVersion: multicluster.x-k8s.io/v1alpha1
kind: ServiceExport
metadata: {name: db, namespace: demo}
