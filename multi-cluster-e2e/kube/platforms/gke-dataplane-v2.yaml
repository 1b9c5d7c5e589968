# Written from https://cloud.google.com/kubernetes-engine/docs/how-to/cloud-dns and concepts/dataplane-v2: Dataplane V2 with Cloud DNS.
apiVersion: v1
kind: Node
metadata: {name: gke-east-default-pool-5f1c-x2}
spec: {providerID: "gce://shop/europe-west1-b/gke-east-default-pool-5f1c-x2", podCIDRs: [10.8.0.0/24]}
status:
  addresses: [{type: InternalIP, address: "10.132.0.5"}, {type: ExternalIP, address: 198.51.100.5}]
  conditions: [{type: Ready, status: "True"}]
  nodeInfo: {kubeletVersion: v1.33.5-gke.1080000, osImage: "Container-Optimized OS from Google"}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: standard-rwo, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: pd.csi.storage.gke.io
---
apiVersion: v1
kind: ConfigMap
metadata: {name: kube-dns, namespace: kube-system}
data: {}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: kube-dns, namespace: kube-system, labels: {addonmanager.kubernetes.io/mode: Reconcile}}
spec:
  replicas: 0
  selector: {matchLabels: {k8s-app: kube-dns}}
  template: {metadata: {labels: {k8s-app: kube-dns}}, spec: {containers: [{name: main, image: kube-dns}]}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: anetd, namespace: kube-system}
spec:
  selector: {matchLabels: {k8s-app: anetd}}
  template: {metadata: {labels: {k8s-app: anetd}}, spec: {containers: [{name: main, image: anetd}]}}
