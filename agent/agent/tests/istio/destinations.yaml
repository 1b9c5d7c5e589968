# DestinationRules, ServiceEntries and Sidecars.

- name: a sidecar originates TLS with the HTTP version of the port
  resources:
    ServiceEntry resolved:
      hosts: [external.example.com]
      resolution: DNS
      ports: &upgraded
      - {number: 7001, targetPort: 443, name: one, protocol: http}
      - {number: 7002, targetPort: 443, name: two, protocol: http2}
    ServiceEntry unresolved: {hosts: [direct.example.com], resolution: NONE, exportTo: [.], ports: *upgraded}
    ServiceEntry routed:
      hosts: [routed.example.com]
      resolution: NONE
      ports:
      - {number: 7001, name: one, protocol: HTTP}
      - {number: 7002, name: two, protocol: HTTP2}
      - {number: 443, targetPort: 443, name: tls, protocol: HTTPS}
    VirtualService routed:
      hosts: [routed.example.com]
      http: [{route: [{destination: {host: routed.example.com, port: {number: 443}}}]}]
    DestinationRule all: {host: '*.example.com', trafficPolicy: {tls: {mode: SIMPLE, insecureSkipVerify: true}}}
  requests:
  - {url: 'http://external.example.com:7001/', address: external-2, pods: [external], seen: {tls: true, sni: external.example.com, protocol: HTTP/1.1}}
  - {url: 'h2c://external.example.com:7002/', pods: [external], seen: {tls: true, port: 443, protocol: HTTP/2.0}}
  - {url: 'http://direct.example.com:7001/', address: external-2, pods: [external-2], seen: {tls: true, port: 443, protocol: HTTP/1.1}}
  - {url: 'h2c://direct.example.com:7002/', seen: {tls: true, sni: direct.example.com, protocol: HTTP/2.0}}
  - {url: 'http://routed.example.com:7001/', seen: {tls: true, port: 443, sni: routed.example.com, protocol: HTTP/1.1}}
  - {url: 'h2c://routed.example.com:7002/', seen: {tls: true, port: 443, protocol: HTTP/1.1}}

- name: without an sni, the host of the request is sent and verified
  resources:
    Service vault: {clusterIP: 10.96.1.1, selector: {app: plain}, ports: [{name: http, port: 80, targetPort: 8443}]}
    DestinationRule vault:
      host: vault
      workloadSelector: {matchLabels: {app: client}}
      trafficPolicy: {tls: {mode: MUTUAL, credentialName: partner}}
  requests:
  - {url: 'http://vault.demo.svc.cluster.local/', seen: {sni: vault.demo.svc.cluster.local, client: true}}
  - {url: 'http://vault/', headers: {host: keys.example.com}, seen: {sni: keys.example.com}}
  - {url: 'http://vault/', status: 503}

- name: connection pools keep the protocol of the client, and accept timeouts, pings, a warmup and a retry budget
  resources:
    DestinationRule web:
      host: web
      trafficPolicy: {tls: {mode: DISABLE}, connectionPool: {http: {useClientProtocol: true}}}
    DestinationRule store:
      host: store.other.svc.cluster.local
      trafficPolicy: {connectionPool: {http: {idleTimeout: 2m}}}
    DestinationRule plain:
      host: plain
      trafficPolicy:
        connectionPool: {tcp: {idleTimeout: 20m}, http: {http2KeepAlive: {interval: 20s, timeout: 4s}}}
        loadBalancer: {warmup: {duration: 2m, minimumPercent: 2.5, aggression: 2}}
        retryBudget: {percent: 30, minRetryConcurrency: 5, budgetInterval: 1s}
    DestinationRule headless: {host: headless, trafficPolicy: {connectionPool: {tcp: {idleTimeout: 20m}}}}
  requests:
  - {url: 'http://web/', seen: {protocol: HTTP/1.1, headers: {x-forwarded-client-cert: null}}}
  - {url: 'h2c://web/', seen: {protocol: HTTP/2.0}}
  - {url: 'http://web:81/', seen: {protocol: HTTP/1.1}}
  - {url: 'h2c://store.other/'}
  - {url: 'h2c://plain:81/', seen: {protocol: HTTP/2.0}}
  - {url: 'tcp://plain:90'}
  - {url: 'tcp://plain:91'}
  - {url: 'http://plain:91/'}
  - {url: 'tcp://headless:9090', pods: [plain-v1]}
  - {url: 'http://plain-v2:80/', pods: [plain-v2]}

- name: a sidecar closes idle TCP connections
  resources:
    DestinationRule plain: {host: plain, trafficPolicy: &idle {connectionPool: {tcp: {idleTimeout: 50ms}}}}
    DestinationRule headless: {host: headless, trafficPolicy: *idle}
  requests:
  - {url: 'greeting://plain:90', closed: true}
  - {url: 'greeting://headless:9090', closed: true}

- name: an upgrade to HTTP/2 applies only without sidecars
  differs: On the port without a declared protocol, the application behind a sidecar gets HTTP/2.
  resources:
    DestinationRule web: {host: web, trafficPolicy: &upgrade {connectionPool: {http: {h2UpgradePolicy: UPGRADE}}}}
    DestinationRule plain: {host: plain, trafficPolicy: *upgrade}
  requests:
  - {url: 'http://plain/', seen: {protocol: HTTP/2.0}}
  - {url: 'http://web/', seen: {protocol: HTTP/1.1}}
  - {url: 'http://web:91/', seen: {protocol: HTTP/1.1}}

- name: a PROXY header precedes the data, also before TLS
  resources:
    DestinationRule web: {host: web, trafficPolicy: {tls: {mode: DISABLE}, proxyProtocol: {version: V1}}}
    DestinationRule plain: {host: plain, trafficPolicy: {proxyProtocol: {}}}
    ServiceEntry external:
      hosts: [external.example.com]
      resolution: DNS
      ports: [{number: 80, targetPort: 443, name: http, protocol: HTTP}]
    DestinationRule external:
      host: external.example.com
      trafficPolicy: {tls: {mode: SIMPLE, insecureSkipVerify: true}, proxyProtocol: {version: V1}}
  requests:
  - {url: 'http://web:90/', seen: {proxy: {contains: PROXY TCP4 10.0.0.10 10.96.0.1}}}
  - {url: 'http://plain/', seen: {proxy: {contains: PROXY TCP4 10.0.0.10 10.96.0.2}}}
  - {url: 'http://external.example.com/', seen: {tls: true, proxy: {contains: PROXY TCP4 10.0.0.10}}}
  - {url: 'http://store.other/', seen: {proxy: null}}

- name: requests with the same key reach the same pod
  resources:
    DestinationRule plain:
      host: plain
      trafficPolicy:
        portLevelSettings:
        - {port: {number: 80}, loadBalancer: {consistentHash: {httpHeaderName: x-basket}}}
        - {port: {number: 81}, loadBalancer: {consistentHash: {httpQueryParameterName: basket, maglev: {tableSize: 65537}}}}
        - {port: {number: 82}, loadBalancer: {consistentHash: {useSourceIp: true, ringHash: {minimumRingSize: 2048}}}}
        - {port: {number: 90}, loadBalancer: {consistentHash: {useSourceIp: true}}}
    DestinationRule web:
      host: web
      trafficPolicy:
        loadBalancer:
          consistentHash:
            httpCookie: {name: visit, ttl: 10m, attributes: [{name: SameSite, value: Strict}, {name: Secure}]}
        portLevelSettings: [{port: {number: 81}, loadBalancer: {consistentHash: {httpCookie: {name: visit}}}}]
  requests:
  - {url: 'http://plain:91/', pods: [plain-v1, plain-v2, plain-v3]}
  - {url: 'http://plain/', pods: [plain-v1, plain-v2, plain-v3]}
  - {url: 'http://plain/', headers: {x-basket: seven}, count: 12, sticky: true}
  - {url: 'h2c://plain:81/?basket=seven', count: 12, sticky: true}
  - {url: 'h2c://plain:82/', count: 12, sticky: true}
  - {url: 'tcp://plain:90', count: 12, sticky: true}
  - {url: 'http://web/', response: {headers: {set-cookie: {contains: [visit=, Max-Age=600, SameSite=Strict, Secure]}}}}
  - {url: 'http://web/', headers: {cookie: visit=seven}, count: 12, sticky: true, response: {headers: {set-cookie: null}}}
  - {url: 'h2c://web:81/', response: {headers: {set-cookie: null}}}
  - {url: 'h2c://web:81/', headers: {cookie: visit=seven}, count: 12, sticky: true}

- name: the name of a subset can have upper-case letters
  resources:
    VirtualService web: {hosts: [web], http: [{route: [{destination: {host: web, subset: Canary}}]}]}
    DestinationRule web: {host: web, subsets: [{name: Canary, labels: {version: v2}}]}
  requests:
  - {url: 'http://web/', count: 8, pods: [web-v2]}

- name: the settings of a subset for a port replace those of its service
  resources:
    VirtualService web:
      hosts: [web]
      http:
      - {match: [{uri: {exact: /own}}], route: [{destination: {host: web, subset: own}}]}
      - {route: [{destination: {host: web, subset: inherits}}]}
    DestinationRule web:
      host: web
      trafficPolicy: {tls: {mode: DISABLE}}
      subsets:
      - {name: inherits, labels: {version: v1}, trafficPolicy: {loadBalancer: {simple: RANDOM}}}
      - {name: own, labels: {version: v2}, trafficPolicy: {portLevelSettings: [{port: {number: 80}, loadBalancer: {simple: RANDOM}}]}}
  requests:
  - {url: 'http://web/', pods: [web-v1], seen: {headers: {x-forwarded-client-cert: null}}}
  - {url: 'http://web/own', pods: [web-v2], seen: {headers: {x-forwarded-client-cert: {contains: sa/client}}}}

- name: outlier detection ejects no more than its share of the endpoints
  resources:
    DestinationRule web: {host: web, trafficPolicy: {outlierDetection: {consecutive5xxErrors: 1}}}
    DestinationRule store:
      host: store.other.svc.cluster.local
      trafficPolicy: {outlierDetection: {consecutive5xxErrors: 1, maxEjectionPercent: 50}}
    DestinationRule plain:
      host: plain
      trafficPolicy: {outlierDetection: {consecutive5xxErrors: 1, maxEjectionPercent: 50, baseEjectionTime: 5m}}
  requests:
  - {url: 'http://web/?status=500&only=web-v1', count: 25, status: [200, 500]}
  - {url: 'http://web/', pods: [web-v1, web-v2]}
  - {url: 'http://store.other/?status=500', count: 3, status: 500}
  - {url: 'http://store.other/'}
  - {url: 'http://plain/?status=500&only=plain-v1', count: 50, status: [200, 500]}
  - {url: 'http://plain/?status=500&only=plain-v1', count: 15}

- name: subjectAltNames limits the identities of ISTIO_MUTUAL
  resources:
    Service impostor: {clusterIP: 10.96.1.1, selector: {app: web}, ports: [{name: http, port: 80, targetPort: 8080}]}
    DestinationRule web:
      host: web
      trafficPolicy: {tls: {mode: ISTIO_MUTUAL, subjectAltNames: ['spiffe://cluster.local/ns/demo/sa/web']}}
    DestinationRule impostor:
      host: impostor
      trafficPolicy: {tls: {mode: ISTIO_MUTUAL, subjectAltNames: ['spiffe://cluster.local/ns/demo/sa/bank', web.example.com]}}
    DestinationRule plain:
      host: plain
      trafficPolicy: {tls: {mode: ISTIO_MUTUAL, subjectAltNames: ['spiffe://cluster.local/ns/demo/sa/plain']}}
  requests:
  - {url: 'http://web/', pods: [web-v1, web-v2], seen: {headers: {x-forwarded-client-cert: {contains: sa/client}}}}
  - {url: 'http://impostor/', status: 503}
  - {url: 'http://plain/', status: 503}

- name: a server that speaks first is reachable if both sides agree about mTLS
  resources:
    PeerAuthentication plaintext: {selector: {matchLabels: {version: v1, app: web}}, mtls: {mode: DISABLE}}
    PeerAuthentication strict: {selector: {matchLabels: {version: v2, app: web}}, mtls: {mode: STRICT}}
    Service off-off: {clusterIP: 10.96.1.1, selector: {app: web, version: v1}, ports: &greeting [{name: tcp, port: 92, targetPort: 9092}]}
    Service on-off: {clusterIP: 10.96.1.2, selector: {app: web, version: v1}, ports: *greeting}
    Service off-on: {clusterIP: 10.96.1.3, selector: {app: web, version: v2}, ports: *greeting}
    Service on-on: {clusterIP: 10.96.1.4, selector: {app: web, version: v2}, ports: *greeting}
    DestinationRule off-off: {host: off-off, trafficPolicy: {tls: {mode: DISABLE}}}
    DestinationRule on-off: {host: on-off, trafficPolicy: {tls: {mode: ISTIO_MUTUAL}}}
    DestinationRule off-on: {host: off-on, trafficPolicy: {tls: {mode: DISABLE}}}
    DestinationRule on-on: {host: on-on, trafficPolicy: {tls: {mode: ISTIO_MUTUAL}}}
  requests:
  - {url: 'greeting://off-off:92', pods: [web-v1]}
  - {url: 'greeting://on-on:92', pods: [web-v2]}
  - {url: 'greeting://on-off:92', closed: true}
  - {url: 'greeting://off-on:92', closed: true}

- name: a server that speaks first gets mTLS in permissive mode
  resources:
    DestinationRule web: {host: web, trafficPolicy: {tls: {mode: ISTIO_MUTUAL}}}
  requests:
  - {url: 'greeting://web:92'}

- name: defaultEndpoint selects the loopback address or that of the pod
  resources:
    Sidecar web:
      workloadSelector: {labels: {app: web}}
      egress: [{hosts: ['./*']}]
      ingress:
      - {port: {number: 8080, protocol: HTTP}, defaultEndpoint: '127.0.0.1:8083'}
      - {port: {number: 8081, protocol: HTTP2}, defaultEndpoint: '0.0.0.0:8082'}
      - {port: {number: 9091, protocol: HTTP}, defaultEndpoint: ':9091'}
  requests:
  - {url: 'http://web/', seen: {port: 8083, source: 127.0.0.1}}
  - {url: 'h2c://web:81/', seen: {port: 8082, source: 169.254.15.6}}
  - {url: 'http://web:91/', seen: {port: 9091, source: 169.254.15.6}}
  - {url: 'h2c://web:82/', seen: {port: 8082, source: 169.254.15.6}}

- name: a ServiceEntry needs no dot in its host, no ports and no endpoints
  resources:
    ServiceEntry ledger:
      hosts: [ledger]
      addresses: [203.0.113.100]
      resolution: STATIC
      endpoints: [{address: 203.0.113.2}]
      ports: [{number: 7003, targetPort: 9090, name: sql, protocol: TCP}, {number: 80, name: http, protocol: HTTP}]
    ServiceEntry named: {hosts: [named.example.com]}
    ServiceEntry empty: {hosts: [empty.example.com], resolution: STATIC, ports: [{number: 80, name: http, protocol: HTTP}]}
  requests:
  - {url: 'tcp://203.0.113.100:7003', pods: [external-2]}
  - {url: 'http://ledger/', pods: [external-2]}
  - {url: 'http://named.example.com/', pods: [external]}
  - {url: 'http://empty.example.com/', status: 503}

- name: REGISTRY_ONLY allows declared hosts at any address, and each range of a TCP port
  reported: remain reachable
  resources:
    Sidecar client: &closed {workloadSelector: {labels: {app: client}}, outboundTrafficPolicy: {mode: REGISTRY_ONLY}}
    ServiceEntry external:
      hosts: [external.example.com]
      resolution: DNS
      ports: [{number: 80, name: http, protocol: HTTP}, {number: 443, name: https, protocol: HTTPS}]
    ServiceEntry ranges:
      hosts: [queue.barn.svc]
      exportTo: [.]
      addresses: [192.0.2.0/24, 203.0.113.0/30]
      location: MESH_EXTERNAL
      resolution: NONE
      ports: [{number: 8443, name: tcp, protocol: TCP}]
  requests:
  - {url: 'https://external.example.com/', pods: [external]}
  - {url: 'http://external.example.com/', address: external-2, pods: [external]}
  - {url: 'http://unknown.example.com/', status: 502}
  - {url: 'https://unknown.example.com/', closed: true}
  - {url: 'https://external-2:8443/', pods: [external-2]}
  - {url: 'https://203.0.113.100:8443/', closed: true}
  - {from: web-v1, url: 'http://external.example.com/', address: external-2, pods: [external]}
  - {from: web-v1, url: 'http://unknown.example.com/', pods: [external]}

- name: REGISTRY_ONLY leaves the addresses of pods reachable
  differs: Istio closes the connection.
  resources:
    Sidecar client: *closed
  requests:
  - {url: 'tcp://store:9090', address: 10.0.0.41, pods: [store]}

- name: the SNI selects a host outside of its range
  differs: Istio also requires an address in the range, so the connection keeps its destination.
  resources:
    ServiceEntry range:
      hosts: [range.example.com]
      addresses: [192.0.2.0/24]
      resolution: STATIC
      endpoints: [{address: 203.0.113.2}]
      ports: [{number: 443, name: https, protocol: HTTPS}]
  requests:
  - {url: 'https://range.example.com/', pods: [external-2]}

- name: the endpoints of a ServiceEntry get requests in all localities
  differs: Istio uses only the locality that distribute names.
  resources:
    ServiceEntry pay:
      hosts: [pay.example.com]
      resolution: STATIC
      endpoints: [{address: 203.0.113.1, locality: north/a}, {address: 203.0.113.2, locality: south/a}]
      ports: [{number: 80, name: http, protocol: HTTP}]
    DestinationRule pay:
      host: pay.example.com
      trafficPolicy: {loadBalancer: {localityLbSetting: {distribute: [{from: '*', to: {south/*: 100}}]}}}
  requests:
  - {url: 'http://pay.example.com/', pods: [external, external-2]}
