# Resources with many optional fields, which `mutated.rs` changes at random. They are added to `base.yaml`.
{apiVersion: v1, kind: Secret, metadata: {name: cert, namespace: demo}}
---
{apiVersion: v1, kind: Secret, metadata: {name: cert, namespace: isthmus-system}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: ca, namespace: demo}, data: {ca.crt: placeholder}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: demo}
spec:
  gatewayClassName: isthmus
  allowedListeners: {namespaces: {from: All}}
  listeners:
  - {name: http, port: 80, protocol: HTTP, allowedRoutes: {namespaces: {from: All}}}
  - {name: https, port: 443, protocol: HTTPS, hostname: www.example.com, tls: {certificateRefs: [{name: cert}]}}
  - {name: tls, port: 443, protocol: TLS, hostname: "*.tls.example.com", tls: {mode: Passthrough}}
  - {name: tcp, port: 5432, protocol: TCP}
  - {name: udp, port: 53, protocol: UDP}
---
apiVersion: gateway.networking.k8s.io/v1
kind: ListenerSet
metadata: {name: more, namespace: demo}
spec:
  parentRef: {name: edge}
  listeners:
  - {name: https, port: 443, protocol: HTTPS, hostname: more.example.com, tls: {certificateRefs: [{name: cert}]}}
  - {name: http, port: 8080, protocol: HTTP, hostname: more.example.com}
---
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata: {name: backend-tls, namespace: demo}
spec:
  targetRefs: [{group: "", kind: Service, name: web}]
  validation:
    hostname: web.example.com
    caCertificateRefs: [{group: "", kind: ConfigMap, name: ca}]
    subjectAltNames: [{type: Hostname, hostname: web.example.com}, {type: URI, uri: "spiffe://example.com/web"}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: http-filters, namespace: demo}
spec:
  parentRefs: [{name: edge}, {group: "", kind: Service, name: web}]
  hostnames: [www.example.com, "*.example.com"]
  rules:
  - name: first
    matches:
    - path: {type: PathPrefix, value: /api}
      method: GET
      headers: [{name: x-a, value: a}, {type: RegularExpression, name: x-b, value: b+}]
      queryParams: [{name: q, value: a}, {type: RegularExpression, name: r, value: b+}]
    filters:
    - {type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: x-a, value: a}], add: [{name: x-b, value: b}], remove: [x-c]}}
    - {type: ResponseHeaderModifier, responseHeaderModifier: {set: [{name: x-a, value: a}], remove: [x-c]}}
    - {type: URLRewrite, urlRewrite: {hostname: a.example.com, path: {type: ReplacePrefixMatch, replacePrefixMatch: /v2}}}
    - {type: RequestMirror, requestMirror: {backendRef: {name: web, port: 80}, fraction: {numerator: 1, denominator: 3}}}
    timeouts: {request: 10s, backendRequest: 2s}
    backendRefs:
    - {name: web, port: 80, weight: 3, filters: [{type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: x-d, value: d}]}}]}
    - {name: web, port: 80, weight: 1}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: http-redirect, namespace: demo}
spec:
  parentRefs: [{name: edge}]
  rules:
  - matches: [{path: {type: Exact, value: /old}}]
    filters:
    - type: RequestRedirect
      requestRedirect: {scheme: https, hostname: a.example.com, port: 8443, statusCode: 301, path: {type: ReplaceFullPath, replaceFullPath: /new}}
  - filters:
    - {type: URLRewrite, urlRewrite: {path: {type: ReplaceFullPath, replaceFullPath: /new}}}
    - type: CORS
      cors: {allowOrigins: ["https://*.example.com"], allowMethods: [GET], allowHeaders: [x-a], exposeHeaders: [x-b], maxAge: 60}
    backendRefs: [{name: web, port: 80}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: GRPCRoute
metadata: {name: grpc, namespace: demo}
spec:
  parentRefs: [{name: edge}]
  hostnames: [grpc.example.com]
  rules:
  - matches: [{method: {service: a.B, method: C}, headers: [{name: x-a, value: a}]}, {method: {type: RegularExpression, service: a.+}}]
    backendRefs: [{name: web, port: 80}]
---
apiVersion: gateway.networking.k8s.io/v1alpha2
kind: TLSRoute
metadata: {name: tls, namespace: demo}
spec: {parentRefs: [{name: edge}], hostnames: [a.tls.example.com], rules: [{backendRefs: [{name: web, port: 80, weight: 2}, {name: web, port: 80}]}]}
---
apiVersion: gateway.networking.k8s.io/v1alpha2
kind: TCPRoute
metadata: {name: tcp, namespace: demo}
spec: {parentRefs: [{name: edge}], rules: [{backendRefs: [{name: web, port: 80, weight: 2}, {name: web, port: 80, weight: 1}]}]}
---
apiVersion: networking.istio.io/v1
kind: Gateway
metadata: {name: istio-edge, namespace: isthmus-system}
spec:
  selector: {istio: ingressgateway}
  servers:
  - {port: {number: 80, name: http, protocol: HTTP}, hosts: ["*.example.com", demo/www.example.com]}
  - port: {number: 443, name: https, protocol: HTTPS}
    hosts: [www.example.com]
    tls:
      {mode: MUTUAL, credentialName: cert, subjectAltNames: [a.example.com], minProtocolVersion: TLSV1_2, maxProtocolVersion: TLSV1_3, cipherSuites: [AES128-SHA]}
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: forward, namespace: demo}
spec:
  hosts: [web, www.example.com]
  gateways: [mesh, isthmus-system/istio-edge]
  http:
  - name: first
    match:
    - uri: {prefix: /api}
      method: {exact: GET}
      authority: {prefix: www}
      headers: {x-a: {prefix: a}, x-b: {regex: b+}}
      withoutHeaders: {x-c: {exact: c}}
      queryParams: {q: {prefix: a}}
    rewrite: {authority: a.example.com, uriRegexRewrite: {match: "/api/(.*)", rewrite: '/v2/\1'}}
    timeout: 10s
    retries: {attempts: 3, perTryTimeout: 2s, retryOn: "5xx,503", backoff: 50ms}
    fault: {delay: {fixedDelay: 1s, percentage: {value: 10}}, abort: {httpStatus: 503, percentage: {value: 10}}}
    mirror: {host: web}
    mirrorPercentage: {value: 10}
    corsPolicy: {allowOrigins: [{prefix: "https://a"}], allowMethods: [GET], allowHeaders: [x-a], exposeHeaders: [x-b], maxAge: 1h}
    headers: {request: {set: {x-a: a}, add: {x-b: b}, remove: [x-c]}, response: {set: {x-a: a}, remove: [x-c]}}
    route:
    - {destination: {host: web, subset: v1}, weight: 80, headers: {request: {set: {x-d: d}}}}
    - {destination: {host: web}, weight: 20}
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: respond, namespace: demo}
spec:
  hosts: [api.example.com]
  gateways: [mesh, isthmus-system/istio-edge]
  http:
  - {match: [{uri: {exact: /old}}], redirect: {uri: /new, authority: a.example.com, scheme: https, port: 8443, redirectCode: 308}}
  - {match: [{uri: {prefix: /gone}}], directResponse: {status: 410, body: {string: gone}}}
  - {rewrite: {uri: /v2}, route: [{destination: {host: api.example.com, port: {number: 80}}}]}
---
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: local-rule, namespace: demo}
spec:
  host: web
  trafficPolicy:
    loadBalancer: {consistentHash: {httpCookie: {name: session, path: /, ttl: 60s, attributes: [{name: SameSite, value: Lax}]}, ringHash: {minimumRingSize: 1024}}}
    connectionPool:
      tcp: {maxConnections: 10, connectTimeout: 1s, idleTimeout: 1h, maxConnectionDuration: 1h, tcpKeepalive: {probes: 3, time: 60s, interval: 10s}}
      http: {http1MaxPendingRequests: 10, http2MaxRequests: 10, maxRequestsPerConnection: 10, maxRetries: 3, idleTimeout: 1h, maxConcurrentStreams: 10, http2KeepAlive: {interval: 30s, timeout: 5s}}
    retryBudget: {percent: 20, minRetryConcurrency: 3, budgetInterval: 1s}
    proxyProtocol: {version: V2}
    outlierDetection: {consecutive5xxErrors: 3, consecutiveGatewayErrors: 3, interval: 5s, baseEjectionTime: 30s, maxEjectionPercent: 50, minHealthPercent: 10}
  subsets:
  - {name: v1, labels: {version: v1}, trafficPolicy: {loadBalancer: {simple: ROUND_ROBIN, warmupDurationSecs: 30s}}}
  - {name: warm, trafficPolicy: {loadBalancer: {warmup: {duration: 30s, minimumPercent: 5, aggression: 2}}}}
  - {name: named, trafficPolicy: {tls: {mode: ISTIO_MUTUAL, subjectAltNames: ['spiffe://cluster.local/ns/demo/sa/web']}}}
  - {name: v2, labels: {version: v2}, trafficPolicy: {loadBalancer: {consistentHash: {httpHeaderName: x-a, maglev: {tableSize: 65537}}}}}
---
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: entry, namespace: demo}
spec:
  hosts: [api.example.com, other.example.com]
  addresses: [198.51.100.1, 198.51.100.128/25]
  ports: [{number: 80, name: http, protocol: HTTP, targetPort: 443}, {number: 443, name: tls, protocol: TLS}, {number: 5432, name: tcp, protocol: TCP}]
  resolution: DNS
  subjectAltNames: [api.example.com]
  endpoints: [{address: a.example.com, weight: 2, ports: {http: 8443}, locality: a/b}, {address: b.example.com, weight: 1}]
---
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: external-rule, namespace: demo}
spec:
  host: api.example.com
  trafficPolicy:
    loadBalancer: {consistentHash: {httpQueryParameterName: q}}
    portLevelSettings: [{port: {number: 80}, tls: {mode: SIMPLE, sni: api.example.com, subjectAltNames: [api.example.com]}}]
---
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: authorization, namespace: demo}
spec:
  action: DENY
  rules:
  - from: [{source: {principals: [cluster.local/ns/a/sa/b], notNamespaces: [a], requestPrincipals: [a/b], ipBlocks: [10.0.0.0/8], remoteIpBlocks: [10.0.0.1]}}]
    to: [{operation: {hosts: [a.example.com], ports: ["80"], methods: [GET], paths: [/a/*], notPaths: ["/b/{*}/c"]}}]
    when:
    - {key: "request.headers[x-a]", values: [a]}
    - {key: "request.auth.claims[groups]", notValues: [a]}
    - {key: connection.sni, values: [a.example.com]}
    - {key: destination.ip, values: [10.0.0.0/8]}
---
apiVersion: security.istio.io/v1
kind: RequestAuthentication
metadata: {name: authentication, namespace: demo}
spec:
  jwtRules:
  - issuer: https://issuer.test
    jwksUri: https://issuer.test/jwks
    audiences: [a]
    fromHeaders: [{name: x-token, prefix: "Bearer "}]
    fromParams: [token]
    fromCookies: [token]
    outputPayloadToHeader: x-payload
    outputClaimToHeaders: [{header: x-group, claim: group}]
