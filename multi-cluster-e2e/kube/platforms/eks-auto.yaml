# Written from awsdocs/amazon-eks-user-guide (automode/), and third-party listings of its CRDs: a new cluster has no node and no CoreDNS.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: nodeclasses.eks.amazonaws.com}
spec:
  group: eks.amazonaws.com
  scope: Cluster
  names: {plural: nodeclasses, kind: NodeClass}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: auto-ebs-sc, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: ebs.csi.eks.amazonaws.com
