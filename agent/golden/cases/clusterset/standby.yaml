# West is active, so no proxy uses the local pods, under either name.
kind: Settings
cluster_local_failover: true
---
apiVersion: multicluster.x-k8s.io/v1alpha1
kind: ServiceExport
metadata: {name: web, namespace: demo, annotations: {isthmus.dev/failover: Manual}}
---
cluster: west
apiVersion: multicluster.x-k8s.io/v1alpha1
kind: ServiceExport
metadata: {name: web, namespace: demo, annotations: {isthmus.dev/failover: Manual, isthmus.dev/term: "1"}}
