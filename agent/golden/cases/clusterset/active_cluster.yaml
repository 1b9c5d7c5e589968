# Sidecars and node proxies can close the TCP connections to an active export when it becomes a standby.
apiVersion: multicluster.x-k8s.io/v1alpha1
kind: ServiceExport
metadata: {name: db, namespace: demo, annotations: {isthmus.dev/failover: Manual}}
