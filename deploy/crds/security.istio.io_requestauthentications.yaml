# RequestAuthentication: which JSON Web Tokens (JWTs) workloads accept. Clusters with Istio already have this CRD, and keep theirs. The agent checks the
# fields and reports validation errors.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: requestauthentications.security.istio.io
spec:
  group: security.istio.io
  scope: Namespaced
  names:
    plural: requestauthentications
    singular: requestauthentication
    kind: RequestAuthentication
    listKind: RequestAuthenticationList
    shortNames: [ra]
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns: &columns
        - name: age
          type: date
          jsonPath: .metadata.creationTimestamp
      schema: &schema
        openAPIV3Schema:
          description: >-
            A RequestAuthentication says which tokens the selected pods or Gateways accept. Requests with another token are rejected, and
            those without a token are not.
          type: object
          properties:
            apiVersion:
              type: string
            kind:
              type: string
            metadata:
              type: object
            spec:
              type: object
              x-kubernetes-preserve-unknown-fields: true
            status:
              type: object
              x-kubernetes-preserve-unknown-fields: true
    - name: v1beta1
      served: true
      storage: false
      subresources: {status: {}}
      additionalPrinterColumns: *columns
      schema: *schema
