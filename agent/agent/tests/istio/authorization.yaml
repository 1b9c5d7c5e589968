# AuthorizationPolicies. The ports of the pods of `web` are 8080 (HTTP/1.1), 8081 (HTTP/2), 8082 (gRPC) and 9090 (TCP).

- name: a principal is allowed on each protocol
  resources:
    PeerAuthentication web: &strict {selector: &web {matchLabels: {app: web}}, mtls: {mode: STRICT}}
    DestinationRule web: {host: web, trafficPolicy: {tls: {mode: ISTIO_MUTUAL}}}
    AuthorizationPolicy web:
      selector: *web
      rules:
      - from: [{source: {principals: [cluster.local/ns/demo/sa/client]}}]
        to: &shop
        - operation: {ports: ['8080', '8081'], methods: [GET], paths: [/books]}
        - operation: {ports: ['8082'], methods: [POST], paths: [/shop.Books/List]}
      - from: [{source: {principals: [cluster.local/ns/demo/sa/client]}}]
        to: &tcp [{operation: {ports: ['9090']}}]
  requests: &only_client
  - {url: 'http://web/books'}
  - {url: 'http://web/books?page=2'}
  - {url: 'h2c://web:81/books'}
  - {url: 'http://web/prices', status: 403, response: {body: 'RBAC: access denied'}}
  - {url: 'h2c://web:81/prices?page=2', status: 403}
  - {url: 'h2c://web:82/shop.Books/List', method: POST, headers: &grpc {content-type: application/grpc}, pods: [web-v1, web-v2]}
  - {url: 'tcp://web:90'}
  - {from: guest, url: 'http://web.demo/books', status: 403}
  - {from: guest, url: 'h2c://web.demo:81/books', status: 403}
  - {from: guest, url: 'h2c://web.demo:82/shop.Books/List', method: POST, headers: *grpc, response: {headers: {grpc-status: '7'}}}
  - {from: guest, url: 'tcp://web.demo:90', closed: true}

- name: a service account is allowed on each protocol
  resources:
    AuthorizationPolicy web:
      selector: *web
      rules:
      - {from: [{source: {serviceAccounts: [demo/client]}}], to: *shop}
      - {from: [{source: {serviceAccounts: [client]}}], to: *tcp}
  requests: *only_client

- name: a namespace is allowed on each protocol
  resources:
    AuthorizationPolicy web:
      selector: *web
      rules:
      - {from: [{source: {namespaces: [demo]}}], to: *shop}
      - {from: [{source: {namespaces: [demo]}}], to: *tcp}
  requests: *only_client

- name: a trust domain includes the clients with mTLS of all its namespaces
  resources:
    AuthorizationPolicy web:
      selector: *web
      rules:
      - {from: [{source: {trustDomains: [cluster.local]}}], to: [{operation: {paths: [/local]}}]}
      - {from: [{source: {trustDomains: [cluster.local]}}], to: *tcp}
      - {from: [{source: {trustDomains: [cluster.local]}}], to: [{operation: {ports: ['9092']}}]}
      - {from: [{source: {trustDomains: [east.lab], namespaces: [other]}}], to: [{operation: {paths: [/both]}}]}
      - {from: [{source: {trustDomains: ['*']}}], to: [{operation: {paths: [/any]}}]}
      - {from: [{source: {trustDomains: ['cluster.*']}}], to: [{operation: {paths: [/prefix]}}]}
      - {from: [{source: {trustDomains: [east]}}], to: [{operation: {paths: [/foreign]}}]}
      - {from: [{source: {notTrustDomains: [cluster.local]}}], to: [{operation: {paths: [/not-local]}}]}
      - {from: [{source: {notTrustDomains: [west.lab]}}], to: [{operation: {paths: [/not-foreign]}}]}
  reported: trustDomains
  requests:
  - {url: 'http://web/local'}
  - {from: guest, url: 'h2c://web.demo:81/local'}
  - {from: guest, url: 'tcp://web.demo:90'}
  - {url: 'greeting://web:92'}
  - {from: plain-v1, url: 'http://web/local', status: 403}
  - {from: plain-v1, url: 'tcp://web:90', closed: true}
  - {from: plain-v1, url: 'greeting://web:92', closed: true}
  - {from: guest, url: 'http://web.demo/both'}
  - {url: 'http://web/both', status: 403}
  - {url: 'http://web/any'}
  - {from: plain-v1, url: 'http://web/any', status: 403}
  - {url: 'http://web/prefix'}
  - {url: 'http://web/foreign', status: 403}
  - {url: 'http://web/not-local', status: 403}
  - {url: 'http://web/not-foreign'}

- name: a principal is denied beside a policy for the whole mesh
  resources:
    PeerAuthentication web: *strict
    AuthorizationPolicy istio-system/internal: &internal
      action: DENY
      rules: [{to: [{operation: {ports: ['8080', '8081'], paths: ['/internal*'], notPaths: [/internal/status]}}]}]
    AuthorizationPolicy web:
      selector: *web
      action: DENY
      rules:
      - from: [{source: {principals: [cluster.local/ns/other/sa/guest]}}]
        to: &orders
        - operation: {ports: ['8080', '8081'], methods: [GET], paths: ['/orders*'], notPaths: [/orders/help]}
        - operation: {ports: ['8082'], methods: [POST], paths: [/shop.Orders/List]}
        - operation: {ports: ['9090']}
  requests: &not_guest
  - {url: 'http://web/orders'}
  - {url: 'h2c://web:82/shop.Orders/List', method: POST, headers: *grpc, pods: [web-v1, web-v2]}
  - {url: 'tcp://web:90'}
  - {from: guest, url: 'http://web.demo/orders', status: 403}
  - {from: guest, url: 'h2c://web.demo:81/orders?page=2', status: 403}
  - {from: guest, url: 'http://web.demo/orders/help?page=2'}
  - {from: guest, url: 'http://web.demo/books'}
  - {from: guest, url: 'h2c://web.demo:82/shop.Orders/List', method: POST, headers: *grpc, response: {headers: {grpc-status: '7'}}}
  - {from: guest, url: 'tcp://web.demo:90', closed: true}
  - {url: 'http://web/internal', status: 403}
  - {url: 'h2c://web:81/internal?page=2', status: 403}
  - {url: 'http://web/internal/status?page=2'}

- name: a namespace is denied beside a policy for the whole mesh
  resources:
    PeerAuthentication web: *strict
    AuthorizationPolicy istio-system/internal: *internal
    AuthorizationPolicy web: {selector: *web, action: DENY, rules: [{from: [{source: {namespaces: [other]}}], to: *orders}]}
  requests: *not_guest

- name: all namespaces except one are denied
  resources:
    AuthorizationPolicy web: {selector: *web, action: DENY, rules: [{from: [{source: {notNamespaces: [demo]}}]}]}
  requests: &guest_denied
  - {url: 'http://web/'}
  - {url: 'h2c://web:81/'}
  - {url: 'tcp://web:90'}
  - {from: guest, url: 'http://web.demo/', status: 403}
  - {from: guest, url: 'h2c://web.demo:81/', status: 403}
  - {from: guest, url: 'h2c://web.demo:82/a.B/C', method: POST, headers: *grpc, response: {headers: {grpc-status: '7'}}}
  - {from: guest, url: 'tcp://web.demo:90', closed: true}
  - {from: plain-v1, url: 'http://web/', status: 403}

- name: a client whose namespace disables mTLS has no principal
  resources:
    PeerAuthentication default: {mtls: {mode: PERMISSIVE}}
    DestinationRule all: {host: '*.demo.svc.cluster.local', trafficPolicy: {tls: {mode: ISTIO_MUTUAL}}}
    DestinationRule other/web: {host: web.demo.svc.cluster.local, trafficPolicy: {tls: {mode: DISABLE}}}
    AuthorizationPolicy web: {selector: *web, action: DENY, rules: [{from: [{source: {notPrincipals: ['*']}}]}]}
  requests: *guest_denied

- name: an operation excludes hosts and methods and ports
  resources:
    Gateway istio-system/shop:
      selector: {istio: ingressgateway}
      servers: [{port: {number: 80, name: http, protocol: HTTP}, hosts: ['*.example.com']}]
    VirtualService shop:
      hosts: [shop.example.com, admin.example.com]
      gateways: [istio-system/shop]
      http: [{route: [{destination: {host: web, port: {number: 80}}}]}]
    AuthorizationPolicy web:
      selector: *web
      rules: [{to: [{operation: {notHosts: [admin.example.com], notMethods: [DELETE], notPorts: ['8082']}}]}]
  requests:
  - {from: internet, url: 'http://shop.example.com/'}
  - {from: internet, url: 'http://admin.example.com/', status: 403}
  - {url: 'h2c://web:81/'}
  - {url: 'h2c://web:81/', method: DELETE, status: 403}
  - {url: 'http://web/', method: DELETE, status: 403}
  - {url: 'h2c://web:82/', status: 403}
  - {url: 'tcp://web:90', closed: true}

- name: policies of the pod and of its namespace and of the root namespace add up
  resources:
    AuthorizationPolicy web: {selector: *web, rules: [{to: [{operation: {paths: [/own]}}]}]}
    AuthorizationPolicy v2: {selector: {matchLabels: {app: web, version: v2}}, rules: [{to: [{operation: {paths: [/v2]}}]}]}
    AuthorizationPolicy client: {selector: {matchLabels: {app: client}}, rules: [{to: [{operation: {paths: [/client]}}]}]}
    AuthorizationPolicy all: {rules: [{to: [{operation: {paths: [/demo]}}]}]}
    AuthorizationPolicy other/all: {rules: [{to: [{operation: {paths: [/other]}}]}]}
    AuthorizationPolicy istio-system/web: {selector: *web, rules: [{to: [{operation: {paths: [/root]}}]}]}
    AuthorizationPolicy istio-system/client: {selector: {matchLabels: {app: client}}, rules: [{to: [{operation: {paths: [/root-client]}}]}]}
  requests:
  - {url: 'http://web/own'}
  - {url: 'http://web/demo'}
  - {url: 'h2c://web:81/root'}
  - {url: 'http://web-v2:8080/v2'}
  - {url: 'http://web-v1:8080/v2', status: 403}
  - {url: 'http://web/client', status: 403}
  - {url: 'http://web/other', status: 403}
  - {url: 'http://web/root-client', status: 403}

- name: deny precedes allow and both read the normalized path
  resources:
    AuthorizationPolicy open: {selector: *web, rules: [{to: [{operation: {paths: ['/open*']}}]}]}
    AuthorizationPolicy keys: {selector: *web, action: DENY, rules: [{to: [{operation: {paths: [/open/keys]}}]}]}
  requests:
  - {url: 'http://web/open?a=b'}
  - {url: 'http://web/open/keys', status: 403}
  - {url: 'h2c://web:81/open/keys?a=b', status: 403}
  - {url: 'http://web/closed', status: 403}
  - {url: 'http://web/open/../open/a', seen: {path: /open/a}}
  - {from: plain-v1, url: 'http://web/closed/../open', seen: {path: /open}}
  - {url: 'http://web/open/./../closed', status: 403}
  - {url: 'http://web/open/%2E/%2e%2E/closed', status: 403}
  - {from: plain-v1, url: 'http://web/open/%2e%2e/./closed', status: 403}
  - {from: plain-v1, url: 'http://web/open/a/../%6beys', status: 403}

- name: a path template matches one segment or many
  resources:
    AuthorizationPolicy web:
      selector: *web
      rules: [{to: [{operation: {paths: ['/files/{**}', '/users/{*}/photos/{**}', '/shelf/{**}/index']}}]}]
  reported: '{*}'
  requests:
  - {url: 'http://web/files/'}
  - {url: 'http://web/files/a/b.tar.gz'}
  - {url: 'http://web/files', status: 403}
  - {url: 'http://web/files?a=b', status: 403}
  - {url: 'h2c://web:81/users/ana/photos/2020/a.png'}
  - {url: 'http://web/users/photos/a.png', status: 403}
  - {url: 'http://web/users//photos/a.png', status: 403}
  - {url: 'http://web/shelf//index'}
  - {url: 'http://web/shelf/a/b/index'}
  - {url: 'http://web/shelf/index', status: 403}

- name: conditions read headers and addresses and identities and the server name
  resources:
    AuthorizationPolicy web:
      selector: *web
      rules:
      - {to: [{operation: {paths: [/header]}}], when: [{key: 'request.headers[x-plan]', values: [gold]}]}
      - {to: [{operation: {paths: [/not-header]}}], when: [{key: 'request.headers[x-plan]', notValues: [free]}]}
      - {to: [{operation: {paths: [/ip]}}], when: [{key: source.ip, values: [10.0.0.10]}]}
      - {to: [{operation: {paths: [/not-ip]}}], when: [{key: source.ip, notValues: [10.0.0.11]}]}
      - {to: [{operation: {paths: [/namespace]}}], when: [{key: source.namespace, values: [demo]}]}
      - {to: [{operation: {paths: [/not-namespace]}}], when: [{key: source.namespace, notValues: [other]}]}
      - {to: [{operation: {paths: [/principal]}}], when: [{key: source.principal, values: [cluster.local/ns/demo/sa/client]}]}
      - {to: [{operation: {paths: [/not-principal]}}], when: [{key: source.principal, notValues: [cluster.local/ns/other/sa/guest]}]}
      - {to: [{operation: {paths: [/domain]}}], when: [{key: source.trustDomain, values: [cluster.local]}]}
      - {to: [{operation: {paths: [/not-domain]}}], when: [{key: source.trustDomain, notValues: [west.lab]}]}
      - {to: [{operation: {paths: [/pod]}}], when: [{key: destination.ip, values: [10.0.0.21]}]}
      - {to: [{operation: {paths: [/not-pod]}}], when: [{key: destination.ip, notValues: [10.0.0.21]}]}
      - {to: [{operation: {paths: [/port]}}], when: [{key: destination.port, values: ['8080']}]}
      - {to: [{operation: {paths: [/not-port]}}], when: [{key: destination.port, notValues: ['8080']}]}
      - {to: [{operation: {paths: [/sni]}}], when: [{key: connection.sni, values: ['*.web.demo.svc.cluster.local']}]}
      - {to: [{operation: {paths: [/other-sni]}}], when: [{key: connection.sni, values: [shop.example.com]}]}
      - {to: [{operation: {paths: [/not-sni]}}], when: [{key: connection.sni, notValues: ['*.web.demo.svc.cluster.local']}]}
  requests:
  - {url: 'http://web/header', headers: {x-plan: gold}}
  - {url: 'http://web/header', headers: {x-plan: free}, status: 403}
  - {url: 'http://web/header', status: 403}
  - {url: 'http://web/not-header', headers: {x-plan: gold}}
  - {url: 'http://web/not-header', headers: {x-plan: free}, status: 403}
  - {url: 'http://web/ip'}
  - {url: 'http://web/not-ip'}
  - {url: 'http://web/namespace'}
  - {url: 'http://web/not-namespace'}
  - {url: 'http://web/principal'}
  - {url: 'http://web/not-principal'}
  - {from: guest, url: 'http://web.demo/ip', status: 403}
  - {from: guest, url: 'http://web.demo/not-ip', status: 403}
  - {from: guest, url: 'http://web.demo/namespace', status: 403}
  - {from: guest, url: 'http://web.demo/not-namespace', status: 403}
  - {from: guest, url: 'http://web.demo/principal', status: 403}
  - {from: guest, url: 'http://web.demo/not-principal', status: 403}
  - {from: guest, url: 'http://web.demo/domain'}
  - {from: guest, url: 'http://web.demo/not-domain'}
  - {url: 'http://web-v1:8080/pod'}
  - {url: 'http://web-v2:8080/pod', status: 403}
  - {url: 'http://web-v1:8080/not-pod', status: 403}
  - {url: 'http://web/port'}
  - {url: 'h2c://web:81/port', status: 403}
  - {url: 'http://web/not-port', status: 403}
  - {url: 'http://web/sni'}
  - {url: 'http://web/other-sni', status: 403}
  - {url: 'http://web/not-sni', status: 403}
  - {url: 'http://web/unlisted', status: 403}

- name: an allow rule compares the port of a host and has no effect on tcp if it reads http
  resources:
    AuthorizationPolicy web:
      selector: *web
      rules: [{to: [{operation: {hosts: [a.example.com, 'b.example.com:*']}}, {operation: {ports: ['9090']}}]}]
  requests:
  - {url: 'http://web/', headers: {host: A.example.com}}
  - {url: 'http://web/', headers: {host: 'a.example.com:8000'}, status: 403}
  - {url: 'http://web/', headers: {host: 'b.example.com:8000'}}
  - {url: 'tcp://web:90', closed: true}

- name: a port in the host does not avoid a deny rule
  resources:
    AuthorizationPolicy web: &deny_admin
      selector: *web
      action: DENY
      rules: [{to: [{operation: {hosts: [admin.example.com]}}, {operation: {paths: [/admin]}}]}]
  differs: Istio allows the request.
  general: Match with any port
  requests:
  - {url: 'http://web/', headers: {host: 'admin.example.com:8000'}, status: 403}

- name: another spelling of a path does not avoid a deny rule
  resources:
    AuthorizationPolicy web: *deny_admin
  differs: Istio allows both requests.
  general: of a path is denied
  requests:
  - {url: 'http://web//admin', status: 403}
  - {url: 'http://web/admin;v=1', status: 403}

- name: a grpc authorizer decides about the requests that a rule matches
  resources:
    AuthorizationPolicy web: {selector: *web, action: CUSTOM, provider: {name: grpc}, rules: [{to: *shop}]}
  requests:
  - {url: 'http://web/books', headers: {x-user: let-me-in}}
  - {url: 'http://web/books', headers: {x-user: ben}, status: 403}
  - {url: 'h2c://web:81/books', status: 403}
  - {url: 'h2c://web:82/shop.Books/List', method: POST, headers: {content-type: application/grpc, x-user: let-me-in}, pods: [web-v1, web-v2]}
  - {url: 'h2c://web:82/shop.Books/List', method: POST, headers: *grpc, response: {headers: {grpc-status: '7'}}}
  - {url: 'http://web/health', headers: {x-user: ben}}
  - {url: 'tcp://web:90'}

- name: a custom rule denies tcp connections
  resources:
    AuthorizationPolicy web: {selector: *web, action: CUSTOM, provider: {name: http}, rules: [{to: *tcp}]}
  differs: Istio asks a gRPC authorizer about the connection, and allows it with an HTTP authorizer.
  requests:
  - {url: 'tcp://web:90', closed: true}

- name: a custom rule without ports denies the tcp server of a gateway
  resources:
    Gateway istio-system/shop:
      selector: {istio: ingressgateway}
      servers: [{port: {number: 31400, name: tcp, protocol: TCP}, hosts: ['*']}]
    VirtualService shop:
      hosts: ['*']
      gateways: [istio-system/shop]
      tcp: [{route: [{destination: {host: plain, port: {number: 90}}}]}]
    AuthorizationPolicy istio-system/login:
      selector: {matchLabels: {istio: ingressgateway}}
      action: CUSTOM
      provider: {name: http}
      rules: [{to: [{operation: {hosts: [shop.example.com]}}]}]
  differs: Istio skips an HTTP authorizer there.
  reported: without asking the authorizer
  requests:
  - {from: internet, url: 'tcp://shop.example.com:31400', closed: true}

- name: a pod denies what needs a second authorizer
  resources:
    AuthorizationPolicy a: {selector: *web, action: CUSTOM, provider: {name: http}, rules: [{to: *shop}]}
    AuthorizationPolicy b:
      selector: *web
      action: CUSTOM
      provider: {name: grpc}
      rules: [{to: [{operation: {ports: ['8080'], paths: [/orders]}}]}]
  differs: Istio denies both requests by default, and asks each authorizer with a feature flag.
  requests:
  - {url: 'http://web/books', headers: {x-user: ana}}
  - {url: 'http://web/orders', headers: {x-user: let-me-in}, status: 403}

- name: an http authorizer gets and sets the headers of its lists
  settings:
    authorizers:
      http:
        request_headers: [x-user, 'x-team-*', '*-region', x-source]
        added_headers: {x-source: mesh, x-return-to: 'https://shop.example.com%REQ(:path)%'}
        forwarded_headers: ['x-login-*', 'x-got-x-*']
        response_headers: ['*-decided']
        refusal_headers: ['x-got-x-us*']
        max_body_bytes: 8
  resources:
    AuthorizationPolicy web: &ask_http
      selector: *web
      action: CUSTOM
      provider: {name: http}
      rules: [{to: [{operation: {ports: ['8080', '8081'], paths: [/books]}}]}]
  requests:
  - url: http://web/books
    headers: {x-user: ana, x-team-id: '7', x-home-region: north, x-secret: a, x-source: forged, x-login-user: root}
    seen:
      headers:
        x-login-user: ana
        x-got-x-team-id: '7'
        x-got-x-home-region: north
        x-got-x-secret: null
        x-got-x-source: mesh
        x-got-x-return-to: https://shop.example.com/books
        x-decided: null
    response: {headers: {x-decided: /books, x-login-user: null}}
  - {url: 'h2c://web:81/books', headers: {x-user: ben}, status: 403, response: {body: denied, headers: {x-got-x-user: ben, x-decided: null}}}
  - {url: 'http://web/health', headers: {x-user: ben}}
  - {url: 'http://web/books', method: POST, headers: {x-user: ana}, body: short, seen: {body: short}}
  - {url: 'http://web/books', method: POST, headers: {x-user: ana}, body: more than eight bytes, status: 413}

- name: a failed authorizer denies with its status
  settings: {authorizers: {http: {service: 'demo/missing:80', status_on_failure: 503}}}
  resources:
    AuthorizationPolicy web: *ask_http
  requests:
  - {url: 'http://web/books', headers: {x-user: ana}, status: 503}
  - {url: 'http://web/health'}

- name: sidecars resolve dot segments and backslashes by default
  resources: {}
  requests:
  - {url: 'http://web/a/../b/', seen: {path: /b/}}
  - {url: 'http://plain/a/%2e./b?c=../d', seen: {path: '/b?c=../d'}}
  - {from: plain-v1, url: 'http://web/a\b', seen: {path: /a/b}}
  - {url: 'http://web/%61%31%7e%20//%2f%5C', seen: {path: '/a1~%20//%2f%5C'}}
  - {url: 'http://web/a//../b', seen: {path: /a/b}}

- name: a dot segment with parameters is resolved
  resources: {}
  differs: Istio's tests expect the unchanged path.
  general: A dot segment with parameters
  requests:
  - {url: 'http://web/a/..;/b', seen: {path: /b}}

- name: paths stay unchanged without normalization
  settings: {path_normalization: NONE}
  resources: {}
  requests:
  - {url: 'http://web/a/../b/%2e./c', seen: {path: '/a/../b/%2e./c'}}
  - {url: 'http://web/%61\b//%2f', seen: {path: '/%61\b//%2f'}}

- name: slashes are merged on request
  settings: {path_normalization: MERGE_SLASHES}
  resources: {}
  requests:
  - {url: 'http://web/a/\/b//', seen: {path: /a/b/}}
  - {url: 'http://web/%61//../b%2f/%5c', seen: {path: '/a/b%2f/%5c'}}

- name: escaped slashes are decoded on request and other escapes stay
  settings: {path_normalization: DECODE_AND_MERGE_SLASHES}
  resources: {}
  requests:
  - {url: 'http://web/%2Fa%5cb%2f/', seen: {path: /a/b/}}
  - {url: 'http://web/a/b%2f%2e%2e%5Cc', seen: {path: /a/c}}
  - {url: 'http://web/%41%2d%5f%7e%20%3b%c0%af%ff%01', seen: {path: '/A-_~%20%3b%c0%af%ff%01'}}
  - {url: 'http://web/%252e%252e/0x2f/.../;/A;b=c,d', seen: {path: '/%252e%252e/0x2f/.../;/A;b=c,d'}}
  - {url: 'http://web/a%00', status: 400}
