# What a rule of a VirtualService does with a request at a sidecar.

- name: rules and destinations add, set and remove headers
  resources:
    VirtualService web:
      hosts: [web]
      http:
      - match: [{uri: {exact: /rule}}]
        headers: {request: {add: {x-added: mesh}, set: {x-set: mesh}, remove: [x-removed, host]}, response: {set: {x-answer: mesh}}}
        route: &web [{destination: {host: web}}]
      - match: [{uri: {exact: /both}}]
        headers: {request: {set: {x-set: rule, x-rule: rule}}}
        route: [{destination: {host: web}, headers: {request: {set: {x-set: destination}}}}]
  requests:
  - url: 'http://web/rule'
    headers: {x-added: client, x-set: client, x-removed: client}
    seen: {host: web, headers: {x-added: 'client,mesh', x-set: mesh, x-removed: null}}
    response: {headers: {x-answer: mesh}}
  - {url: 'http://web/both', seen: {headers: {x-set: destination, x-rule: rule}}}

- name: the host of a rule overrides those of its destinations
  resources:
    VirtualService web:
      hosts: [web]
      http:
      - {match: [{uri: {exact: /rule}}], headers: &rule {request: {set: {':authority': rule.test}}}, route: *web}
      - {match: [{uri: {exact: /rewrite}}], rewrite: {authority: rewrite.test}, route: *web}
      - {match: [{uri: {exact: /host}}], route: [{destination: {host: web}, headers: &host {request: {set: {Host: one.test}}}}]}
      - match: [{uri: {exact: /authority}}]
        route: [{destination: {host: web}, headers: {request: {set: {':authority': one.test}}}}]
      - {match: [{uri: {exact: /both}}], headers: *rule, route: [{destination: {host: web}, headers: *host}]}
      - match: [{uri: {exact: /both-split}}]
        headers: *rule
        route: [{destination: {host: web}, weight: 50, headers: *host}, {destination: {host: plain}, weight: 50}]
      - match: [{uri: {exact: /split}}]
        route: [{destination: {host: web}, weight: 50, headers: *host}, {destination: {host: plain}, weight: 50, headers: *host}]
  requests:
  - {url: 'http://web/rule', seen: {host: rule.test}}
  - {url: 'http://web/rewrite', seen: {host: rewrite.test}}
  - {url: 'http://web/host', seen: {host: one.test}}
  - {url: 'http://web/authority', seen: {host: one.test}}
  - {url: 'http://web/both', seen: {host: rule.test}}
  - {url: 'http://web/both-split', count: 10, seen: {host: rule.test}}
  - {url: 'http://web/split', count: 10, seen: {host: one.test}}

- name: redirects and rewrites change the path and keep the query
  resources:
    VirtualService web:
      hosts: [web]
      http:
      - {match: [{uri: {exact: /moved}}], redirect: {uri: /new/place}}
      - {match: [{uri: {exact: /login}}], redirect: {uri: '/start?from=login', redirectCode: 302}}
      - {match: [{uri: {prefix: /v1/}}], redirect: {prefixRewrite: /v2/}}
      - {match: [{uri: {prefix: /literal}}], redirect: {prefixRewrite: /v2/}}
      - {match: [{uri: {exact: /renamed}}], rewrite: {uri: /new/place}, route: *web}
  requests:
  - {url: 'http://web/moved?a=b', status: 301, response: {headers: {location: 'http://web/new/place?a=b'}}}
  - {url: 'http://web/login?a=b', status: 302, response: {headers: {location: 'http://web/start?from=login'}}}
  - {url: 'http://web/v1/items', status: 301, response: {headers: {location: 'http://web/v2/items'}}}
  - {url: 'http://web/literal/items', status: 301, response: {headers: {location: 'http://web/v2//items'}}}
  - {url: 'http://web/renamed?a=b', seen: {path: '/new/place?a=b'}}

- name: a redirect can name the port to which the client has connected
  resources:
    VirtualService web:
      hosts: [web]
      http:
      - {match: [{uri: {exact: /secure}}], redirect: {derivePort: FROM_REQUEST_PORT, scheme: https}}
      - {match: [{uri: {exact: /same}}], redirect: {derivePort: FROM_REQUEST_PORT}}
  requests:
  - {url: 'http://web/secure', status: 301, response: {headers: {location: 'https://web:80/secure'}}}
  - {url: 'http://web/same', status: 301, response: {headers: {location: 'http://web/same'}}}
  - {url: 'http://web/same', headers: {host: 'web:80'}, status: 301, response: {headers: {location: 'http://web:80/same'}}}
  - {url: 'http://web:81/same', headers: {host: web}, status: 301, response: {headers: {location: 'http://web:81/same'}}}
  - {url: 'http://web:81/same', status: 301, response: {headers: {location: 'http://web:81/same'}}}

- name: corsPolicy applies to forwarded requests, and not to redirects and direct responses
  resources:
    VirtualService web:
      hosts: [web]
      http:
      - match: [{uri: {exact: /direct}}]
        directResponse: {status: 204}
        corsPolicy: &cors
          allowOrigins: [{exact: 'https://app.test'}]
          allowMethods: [PUT, GET]
          allowHeaders: [X-One, X-Two]
          allowCredentials: false
          maxAge: 2h
      - {match: [{uri: {exact: /moved}}], redirect: {uri: /}, corsPolicy: *cors}
      - {route: *web, corsPolicy: *cors}
  requests:
  - url: 'http://web/preflight'
    method: OPTIONS
    headers: {origin: 'https://app.test', access-control-request-method: PATCH}
    response:
      headers:
        access-control-allow-origin: 'https://app.test'
        access-control-allow-methods: PUT,GET
        access-control-allow-headers: X-One,X-Two
        access-control-max-age: 7200
    received: {web-v1: 0, web-v2: 0}
  - {url: 'http://web/', headers: &origin {origin: 'https://app.test'}, response: {headers: {access-control-allow-origin: 'https://app.test'}}}
  - {url: 'http://web/', response: &none {headers: {access-control-allow-origin: null}}}
  - {url: 'http://web/', headers: {origin: 'https://other.test'}, response: *none}
  - {url: 'http://web/direct', headers: *origin, status: 204, response: *none}
  - {url: 'http://web/moved', headers: *origin, status: 301, response: *none}

- name: faults end requests with an HTTP or a gRPC status
  resources:
    VirtualService web:
      hosts: [web]
      http:
      - {match: [{port: 82}], fault: {abort: {grpcStatus: UNAVAILABLE, percentage: {value: 100}}}, route: *web}
      - {fault: {abort: {httpStatus: 451, percentage: {value: 100}}}, route: *web}
  requests:
  - {url: 'http://web/', status: 451}
  - {url: 'h2c://web:82/shop.Cart/Add', method: POST, headers: &grpc {content-type: application/grpc}, response: {headers: {grpc-status: 14}}}

- name: sidecars retry under the conditions of a rule, or else after two gRPC statuses
  resources:
    VirtualService other/store:
      hosts: [store]
      http:
      - match: [{uri: {prefix: /listed}}]
        retries: {attempts: 3, perTryTimeout: 5s, retryOn: 'gateway-error,reset-before-request', retryRemoteLocalities: true}
        route: &store [{destination: {host: store}}]
      - {match: [{uri: {prefix: /never}}], retries: {attempts: 0}, route: *store}
      - route: *store
  requests:
  - {url: 'http://store.other/listed', seen: {headers: {x-envoy-attempt-count: 1}}}
  - {url: 'http://store.other/listed?status=502', status: 502, seen: {headers: {x-envoy-attempt-count: 4}}}
  - {url: 'http://store.other/default?status=503', status: 503, received: {store: 1}}
  - {url: 'h2c://store.other:82/default?header=grpc-status:14', method: POST, headers: *grpc, received: {store: 3}}
  - {url: 'h2c://store.other:82/never?header=grpc-status:14', method: POST, headers: *grpc, received: {store: 1}}
  - {url: 'h2c://plain:82/unrouted?header=grpc-status:1', method: POST, headers: *grpc, seen: {headers: {x-envoy-attempt-count: 3}}}

- name: weights split requests between three Services
  resources:
    Service first: {clusterIP: 10.96.1.1, selector: {app: plain, version: v1}, ports: &http [{name: http, port: 80, targetPort: 8080}]}
    Service second: {clusterIP: 10.96.1.2, selector: {app: plain, version: v2}, ports: *http}
    Service third: {clusterIP: 10.96.1.3, selector: {app: plain, version: v3}, ports: *http}
    VirtualService first:
      hosts: [first]
      http:
      - match: [{uri: {exact: /all}}]
        route: [{destination: {host: first}, weight: 60}, {destination: {host: second}, weight: 20}, {destination: {host: third}, weight: 20}]
      - route: [{destination: {host: first}, weight: 0}, {destination: {host: second}, weight: 100}]
  requests:
  - {url: 'http://first/all', pods: [plain-v1, plain-v2, plain-v3]}
  - {url: 'http://first/', count: 10, pods: [plain-v2]}

- name: mirrors get copies of HTTP and gRPC requests, also outside of the mesh
  resources:
    ServiceEntry external: {hosts: [external.example.com], ports: [{number: 80, name: http, protocol: HTTP}], resolution: DNS}
    VirtualService web:
      hosts: [web]
      http:
      - {match: [{uri: {exact: /none}}], mirror: &copy {host: store.other.svc.cluster.local}, mirrorPercentage: {value: 0}, route: *web}
      - {match: [{port: 80, uri: {exact: /outside}}], mirror: {host: external.example.com}, route: *web}
      - {mirror: *copy, route: *web}
  requests:
  - {url: 'http://web/none', count: 10, received: {store: 0}}
  - {url: 'http://web/counted', count: 4, received: {store: 4}}
  - {url: 'h2c://web:82/shop.Cart/Add', method: POST, headers: *grpc, count: 4, received: {store: 4}}
  - {url: 'http://web/outside', count: 4, received: {external: 4}}

- name: with the default semantics, a mirror can be the external host of one namespace
  settings: {semantics: isthmus}
  resources:
    ServiceEntry copies: {hosts: [external-2.example.com], ports: [{number: 80, name: http, protocol: HTTP}], resolution: DNS}
    VirtualService web: {hosts: [web], http: [{mirror: {host: external-2.example.com}, route: *web}]}
  requests:
  - {url: 'http://web/local', count: 4, received: {external-2: 4}}
