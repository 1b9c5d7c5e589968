# Written from canonical/microk8s (microk8s-resources/default-args/kubelet), and the FelixConfiguration of projectcalico/calico, here with eBPF.
apiVersion: v1
kind: Node
metadata: {name: ubuntu, labels: {microk8s.io/cluster: "true"}}
spec: {}
status:
  addresses: [{type: InternalIP, address: "192.168.1.20"}]
  conditions: [{type: Ready, status: "True"}]
  nodeInfo: {kubeletVersion: v1.32.3, osImage: "Ubuntu 24.04.3 LTS"}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: microk8s-hostpath, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: microk8s.io/hostpath
---
apiVersion: v1
kind: ConfigMap
metadata: {name: coredns, namespace: kube-system}
data: {Corefile: ".:53 {\n    kubernetes cluster.local in-addr.arpa ip6.arpa\n}\n"}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: felixconfigurations.crd.projectcalico.org}
spec:
  group: crd.projectcalico.org
  scope: Cluster
  names: {plural: felixconfigurations, kind: FelixConfiguration}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
---
apiVersion: crd.projectcalico.org/v1
kind: FelixConfiguration
metadata: {name: default}
spec: {bpfEnabled: true, bpfConnectTimeLoadBalancing: TCP}
