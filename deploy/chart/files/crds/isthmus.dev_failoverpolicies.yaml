# FailoverPolicy: how requests of this cluster's clients are routed to the clusters that export a service.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: failoverpolicies.isthmus.dev
spec:
  group: isthmus.dev
  scope: Namespaced
  names:
    plural: failoverpolicies
    singular: failoverpolicy
    kind: FailoverPolicy
    listKind: FailoverPolicyList
    categories:
      - multicluster
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: services
          type: string
          jsonPath: .spec.services
        - name: threshold
          type: integer
          jsonPath: .spec.threshold
        - name: accepted
          type: string
          jsonPath: .status.conditions[?(@.type=="Accepted")].status
        - name: resolved
          type: string
          jsonPath: .status.conditions[?(@.type=="ResolvedRefs")].status
        - name: age
          type: date
          jsonPath: .metadata.creationTimestamp
      schema:
        openAPIV3Schema:
          description: >-
            A FailoverPolicy controls to which clusters requests of this cluster's clients are routed. It applies to services in its
            namespace, or to all services if it is in the namespace isthmus-system. The most specific policy sets the order. The
            allowedRegions and excludedClusters of all policies apply.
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
              # Otherwise the API server would drop a misspelled limit. The agent rejects it.
              x-kubernetes-preserve-unknown-fields: true
              x-kubernetes-validations:
                - rule: "(has(self.order) ? 1 : 0) + (has(self.clusters) ? 1 : 0) + (has(self.weights) ? 1 : 0) <= 1"
                  message: "set only one of order, clusters and weights"
              properties:
                services:
                  description: "Names of the services. Default: all services in the namespace."
                  type: array
                  minItems: 1
                  maxItems: 64
                  x-kubernetes-list-type: set
                  items:
                    type: string
                    maxLength: 63
                    pattern: "^[a-z0-9]([a-z0-9-]*[a-z0-9])?$"
                order:
                  description: >-
                    Order of the other clusters. Region: first clusters in the same region, then the nearest others. Latency: the
                    nearest clusters, in any region.
                  type: string
                  enum: [Region, Latency]
                clusters:
                  description: Clusters in order of preference. All others follow, ordered by region.
                  type: array
                  minItems: 1
                  maxItems: 64
                  x-kubernetes-list-type: set
                  items:
                    type: string
                    maxLength: 63
                    pattern: "^[a-z0-9]([a-z0-9-]*[a-z0-9])?$"
                weights:
                  description: >-
                    Clusters that share the traffic by weight. All others follow, ordered by region. The local cluster comes first unless
                    it has a weight too. A cluster with the weight 0 gets traffic only if those with a weight are not ready.
                  type: object
                  minProperties: 1
                  maxProperties: 64
                  additionalProperties:
                    type: integer
                    minimum: 0
                    maximum: 1000000
                threshold:
                  description: >-
                    Percentage of ready endpoints at which the preferred clusters still receive all requests. Below it, a proportional
                    share goes to the next clusters.
                  type: integer
                  minimum: 1
                  maximum: 100
                  default: 70
                maxShare:
                  description: Largest percentage of requests for one remote cluster, as long as other clusters can take the rest.
                  type: integer
                  minimum: 1
                  maximum: 100
                  default: 100
                minClusters:
                  description: >-
                    With fewer available clusters than this, requests also go to clusters that seem to be down. Some requests may fail, but
                    the remaining clusters are not overloaded.
                  type: integer
                  minimum: 0
                  maximum: 64
                  default: 0
                allowedRegions:
                  description: Remote regions that requests may be routed to. If none of them has ready endpoints, requests fail.
                  type: array
                  minItems: 1
                  maxItems: 64
                  x-kubernetes-list-type: set
                  items:
                    type: string
                    maxLength: 63
                excludedClusters:
                  description: Other clusters that receive no requests, not even as a last resort or as a relay.
                  type: array
                  maxItems: 64
                  x-kubernetes-list-type: set
                  items:
                    type: string
                    maxLength: 63
                return:
                  description: How soon a recovered cluster or service receives requests again.
                  type: object
                  properties:
                    afterSeconds:
                      description: Seconds that it must be healthy before it receives requests.
                      type: integer
                      minimum: 0
                      maximum: 3600
                      default: 30
                    overSeconds:
                      description: Seconds over which its share of the requests then grows to normal.
                      type: integer
                      minimum: 0
                      maximum: 3600
                      default: 30
            status:
              type: object
              properties:
                conditions:
                  description: >-
                    Accepted is false if the resource is invalid, or another one takes precedence. ResolvedRefs is false if it names a
                    cluster, a service or workloads that do not exist.
                  type: array
                  maxItems: 8
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    type: object
                    required: [type, status]
                    properties:
                      type: {type: string}
                      status: {type: string, enum: ["True", "False", Unknown]}
                      reason: {type: string}
                      message: {type: string}
                      observedGeneration: {type: integer, format: int64}
                      lastTransitionTime: {type: string, format: date-time}
