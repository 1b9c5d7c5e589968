# Written from GoogleContainerTools/kpt-config-sync (pkg/util/autopilot.go), and third-party listings of its CRDs: a new cluster has no node.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: allowlistedworkloads.auto.gke.io}
spec:
  group: auto.gke.io
  scope: Cluster
  names: {plural: allowlistedworkloads, kind: AllowlistedWorkload}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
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
# Emulates GKE Warden.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: warden}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: ["*"], apiVersions: ["*"], operations: [CREATE], resources: ["*"]}]
  validations:
    - expression: >-
        !has(request.namespace) || request.namespace != 'kube-system'
      message: the namespace kube-system is managed
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: warden}
spec: {policyName: warden, validationActions: [Deny]}
