# DestinationRule: how clients use services. Clusters with Istio already have this CRD, and keep theirs. The agent checks the fields and
# reports validation errors.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: destinationrules.networking.istio.io
spec:
  group: networking.istio.io
  scope: Namespaced
  names:
    plural: destinationrules
    singular: destinationrule
    kind: DestinationRule
    listKind: DestinationRuleList
    shortNames: [dr]
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns: &columns
        - name: host
          type: string
          jsonPath: .spec.host
        - name: age
          type: date
          jsonPath: .metadata.creationTimestamp
      schema: &schema
        openAPIV3Schema:
          description: >-
            A DestinationRule says how clients use the endpoints of a service.
          type: object
          properties:
            apiVersion:
              type: string
            kind:
              type: string
            metadata:
              type: object
            # The API server keeps unknown fields and nulls, so that the agent can report them. A pruned field could widen a rule.
            spec:
              <<: &object {type: object, nullable: true, x-kubernetes-preserve-unknown-fields: true}
              description: The rule.
              properties:
                host: {<<: &string {type: string, nullable: true}, description: "A Service, or a host of a ServiceEntry."}
                trafficPolicy:
                  <<: *object
                  description: For all endpoints.
                  properties:
                    loadBalancer:
                      <<: *object
                      description: How requests are distributed.
                      properties:
                        simple: {<<: *string, description: "ROUND_ROBIN, LEAST_REQUEST or RANDOM."}
                        consistentHash:
                          <<: *object
                          description: Sends requests with the same key to the same endpoint.
                          properties:
                            httpHeaderName: {<<: *string, description: The key is this header.}
                            httpCookie:
                              <<: *object
                              description: The key is a cookie.
                              properties:
                                name: {<<: *string, description: Its name.}
                                path: {<<: *string, description: Its path.}
                                ttl: {<<: *string, description: "Its lifetime. With it, the proxy sets a missing cookie."}
                            useSourceIp: {<<: &boolean {type: boolean, nullable: true}, description: The key is the address of the client.}
                            httpQueryParameterName: {<<: *string, description: The key is this query parameter.}
                        localityLbSetting:
                          <<: *object
                          description: Prefers or weights localities.
                          properties:
                            enabled: {<<: *boolean, description: Whether it applies.}
                            distribute:
                              <<: &list {type: array, nullable: true}
                              description: Weights by locality.
                              items:
                                <<: *object
                                properties:
                                  from: {<<: *string, description: "The locality of the client: region/zone."}
                                  to: {<<: *object, description: Percentages by locality of the endpoints.}
                            failover:
                              <<: *list
                              description: The next region for each region.
                              items:
                                <<: *object
                                properties:
                                  from: {<<: *string, description: The region of the client.}
                                  to: {<<: *string, description: The next region.}
                            failoverPriority: {<<: &strings {type: array, nullable: true, items: {type: string}}, description: Topology labels. Endpoints that share more of them with the client come first.}
                        warmup:
                          <<: *object
                          description: Raises the share of a new endpoint gradually.
                          properties:
                            duration: {<<: *string, description: For how long.}
                        warmupDurationSecs: {<<: *string, description: The same as warmup.duration.}
                    connectionPool:
                      <<: *object
                      description: Limits of each proxy for the service.
                      properties:
                        tcp:
                          <<: *object
                          description: For connections.
                          properties:
                            maxConnections: {<<: &integer {type: integer, nullable: true}, description: Maximum number of connections.}
                            connectTimeout: {<<: *string, description: Maximum time to connect.}
                        http:
                          <<: *object
                          description: For requests.
                          properties:
                            http1MaxPendingRequests: {<<: *integer, description: Maximum number of requests that wait for a connection.}
                            http2MaxRequests: {<<: *integer, description: Maximum number of active requests.}
                            maxRetries: {<<: *integer, description: Maximum number of active retries.}
                            maxRequestsPerConnection: {<<: *integer, description: Requests after which a connection is closed.}
                            idleTimeout: {<<: *string, description: Time after which an idle connection is closed.}
                    outlierDetection:
                      <<: *object
                      description: Ejects endpoints that fail.
                      properties:
                        consecutive5xxErrors: {<<: *integer, description: Responses with status 5xx in a row that eject an endpoint.}
                        consecutiveGatewayErrors: {<<: *integer, description: "The same for status 502, 503 and 504."}
                        interval: {<<: *string, description: Time between the checks.}
                        baseEjectionTime: {<<: *string, description: Duration of the first ejection.}
                        maxEjectionPercent: {<<: *integer, description: Maximum share of ejected endpoints.}
                        minHealthPercent: {<<: *integer, description: "With fewer healthy endpoints, all get requests."}
                    tls:
                      <<: *object
                      description: TLS to the endpoints.
                      properties:
                        mode: {<<: *string, description: "DISABLE, SIMPLE or ISTIO_MUTUAL."}
                        sni: {<<: *string, description: "The server name, with SIMPLE. Default: the host."}
                        subjectAltNames: {<<: *strings, description: "Names of which the certificate must have one, with SIMPLE."}
                        insecureSkipVerify: {<<: *boolean, description: "Accepts any certificate, with SIMPLE."}
                    portLevelSettings:
                      <<: *list
                      description: "Replaces the settings for single ports, with the fields of trafficPolicy."
                      items:
                        <<: *object
                        properties:
                          port:
                            <<: *object
                            description: The port.
                            properties:
                              number: {<<: *integer, description: Its number.}
                subsets:
                  <<: *list
                  description: Groups of endpoints that routes can name.
                  items:
                    <<: *object
                    properties:
                      name: {<<: *string, description: Its name.}
                      labels: {<<: &map {type: object, nullable: true, additionalProperties: {type: string}}, description: Labels that its pods must have.}
                      trafficPolicy: {<<: *object, description: "Replaces settings for this subset, with the fields of trafficPolicy."}
            status:
              type: object
              x-kubernetes-preserve-unknown-fields: true
    - name: v1beta1
      served: true
      storage: false
      subresources: {status: {}}
      additionalPrinterColumns: *columns
      schema: *schema
    - name: v1alpha3
      served: true
      storage: false
      subresources: {status: {}}
      additionalPrinterColumns: *columns
      schema: *schema
