# Written from rancher/rke2-docs (networking_services.md): no load balancer by default. The name of the ConfigMap is from third-party scripts.
apiVersion: v1
kind: Node
metadata: {name: n1}
spec: {providerID: "rke2://n1", podCIDRs: [10.42.0.0/24]}
status:
  addresses: [{type: InternalIP, address: "10.0.0.11"}]
  conditions: [{type: Ready, status: "True"}]
  nodeInfo: {kubeletVersion: v1.31.4+rke2r1, osImage: "Ubuntu 24.04.3 LTS"}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local-path, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: rancher.io/local-path
---
apiVersion: v1
kind: ConfigMap
metadata: {name: rke2-coredns-rke2-coredns, namespace: kube-system}
data: {Corefile: ".:53 {\n    kubernetes cluster.local in-addr.arpa ip6.arpa\n}\n"}
