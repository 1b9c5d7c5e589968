# The east-west gateway terminates mTLS, and names the client.
apiVersion: multicluster.x-k8s.io/v1alpha1
kind: ServiceExport
metadata: {name: web, namespace: demo, annotations: {isthmus.dev/mtls: Gateway, isthmus.dev/proxy-protocol: v2}}
