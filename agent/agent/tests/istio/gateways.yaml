# Istio Gateways without TLS: hosts, routes, client addresses, tokens and policies.

- name: a CORS wildcard with credentials allows what is requested, and leaves the other list alone
  resources:
    Gateway edge:
      selector: {istio: ingressgateway}
      servers: [{port: {number: 80, name: http, protocol: HTTP}, hosts: ['*']}]
    VirtualService shop:
      hosts: [shop.example.com]
      gateways: [edge]
      http:
      - match: [{uri: {exact: /headers}}]
        corsPolicy: {allowOrigins: &app [{exact: 'https://app.test'}], allowCredentials: true, allowMethods: [GET], allowHeaders: ['*']}
        route: &cors_web [{destination: {host: web, port: {number: 80}}}]
      - corsPolicy: {allowOrigins: *app, allowCredentials: true, allowMethods: ['*'], allowHeaders: [x-one]}
        route: *cors_web
  requests:
  - from: internet
    url: http://shop.example.com/headers
    method: OPTIONS
    headers: &preflight {origin: 'https://app.test', access-control-request-method: DELETE, access-control-request-headers: x-two}
    response: {headers: {access-control-allow-methods: GET, access-control-allow-headers: x-two}}
  - from: internet
    url: http://shop.example.com/methods
    method: OPTIONS
    headers: *preflight
    response: {headers: {access-control-allow-methods: DELETE, access-control-allow-headers: x-one}}

- name: a gateway routes the hosts of its servers with any port in the host header
  resources:
    Gateway edge:
      selector: &pods {istio: ingressgateway}
      servers:
      - {port: &http {number: 80, name: http, protocol: HTTP}, hosts: ['*.example.com', '*.cluster.local', other/store.example.org]}
    VirtualService any:
      hosts: ['*.example.com', store.example.org]
      gateways: [edge]
      http:
      - {match: [{scheme: {exact: https}}], directResponse: {status: 500}}
      - match: [{scheme: {exact: http}, port: 80}]
        headers: {request: {add: {x-scheme: plain}}}
        route: &web [{destination: {host: web, port: {number: 80}}}]
    VirtualService short: {hosts: [plain], gateways: [edge], http: [{route: [{destination: {host: plain}}]}]}
  requests:
  - from: internet
    url: http://a.example.com/
    pods: [web-v1, web-v2]
    seen:
      headers:
        x-scheme: plain
        x-envoy-attempt-count: 1
        x-forwarded-proto: http
        x-forwarded-for: 198.51.100.1
        x-forwarded-client-cert: {contains: sa/istio-ingressgateway-service-account}
  - {from: internet, url: 'h2c://a.example.com/', headers: {host: 'a.example.com:80'}}
  - {from: internet, url: 'h2c://a.example.com/', headers: {host: 'a.example.com:4711'}}
  - {from: internet, url: 'http://unknown.example.net/', status: 404}
  - {from: internet, url: 'http://store.example.org/', status: 404}
  - {from: internet, url: 'http://a.example.com/', headers: {host: plain.demo.svc.cluster.local}, seen: {port: 8080}, pods: [plain-v1, plain-v2, plain-v3]}

- name: older virtual services come first at a gateway and rules for all requests last
  resources:
    Gateway edge: {selector: *pods, servers: [{port: *http, hosts: [shop.example.com]}]}
    VirtualService oldest:
      hosts: [shop.example.com]
      gateways: [edge]
      http:
      - {match: [{uri: {prefix: /api}}], directResponse: {status: 201}}
      - {match: [{uri: {prefix: /own}, sourceLabels: {istio: ingressgateway}}], directResponse: {status: 202}}
      - {match: [{uri: {prefix: /client}, sourceLabels: {app: client}}], directResponse: {status: 500}}
      - {directResponse: {status: 203}}
    VirtualService wider:
      hosts: ['*']
      gateways: [edge]
      http:
      - {match: [{uri: {prefix: /api/v2}}, {uri: {exact: /wider}}], directResponse: {status: 206}}
      - {directResponse: {status: 500}}
  requests:
  - {from: internet, url: 'http://shop.example.com/api/v2', status: 201}
  - {from: internet, url: 'http://shop.example.com/own', status: 202}
  - {from: internet, url: 'http://shop.example.com/client', status: 203}
  - {from: internet, url: 'http://shop.example.com/wider', status: 206}
  - {from: internet, url: 'http://other.example.com/wider', status: 404}

- name: a gateway sends the protocol of the service port and not that of the client
  resources:
    Gateway edge: &edge {selector: *pods, servers: [{port: *http, hosts: ['*']}]}
    VirtualService ports: &ports
      hosts: [shop.example.com]
      gateways: [edge]
      http:
      - {match: [{uri: {exact: /http}}], route: *web}
      - {match: [{uri: {exact: /http2}}], route: [{destination: {host: web, port: {number: 81}}}]}
      - {match: [{uri: {exact: /auto}}], route: [{destination: {host: web, port: {number: 91}}}]}
      - {match: [{uri: {exact: /grpc-web}}], route: [{destination: {host: web, port: {number: 83}}}]}
  requests:
  - {from: internet, url: 'http://shop.example.com/auto', seen: {protocol: HTTP/1.1}}
  - {from: internet, url: 'h2c://shop.example.com/auto', seen: {protocol: HTTP/1.1}}
  - {from: internet, url: 'h2c://shop.example.com/http', seen: &one {protocol: HTTP/1.1, headers: {x-forwarded-client-cert: {not: null}}}}
  - {from: internet, url: 'http://shop.example.com/http2', seen: &two {protocol: HTTP/2.0, headers: {x-forwarded-client-cert: {not: null}}}}

- name: a gateway sends the protocol of the client if a destination rule says so
  resources:
    Gateway edge: *edge
    VirtualService ports: *ports
    DestinationRule web: {host: web, trafficPolicy: {connectionPool: {http: {useClientProtocol: true}}}}
  requests:
  - {from: internet, url: 'http://shop.example.com/http', seen: *one}
  - {from: internet, url: 'http://shop.example.com/http2', seen: *one}
  - {from: internet, url: 'http://shop.example.com/auto', seen: {protocol: HTTP/1.1}}
  - {from: internet, url: 'h2c://shop.example.com/http', seen: *two}
  - {from: internet, url: 'h2c://shop.example.com/http2', seen: *two}
  - {from: internet, url: 'h2c://shop.example.com/auto', seen: {protocol: HTTP/2.0}}

- name: the sidecar of a server translates grpc-web on a port that declares it
  resources:
    Gateway edge: *edge
    VirtualService ports: *ports
    Service browser: {clusterIP: 10.96.1.1, selector: {app: web}, ports: [{name: api, appProtocol: grpc-web, port: 80, targetPort: 80}]}
    AuthorizationPolicy private: {selector: {matchLabels: {app: web}}, action: DENY, rules: [{to: [{operation: {ports: ['8083'], paths: [/private]}}]}]}
  requests:
  - from: internet
    url: http://shop.example.com/grpc-web
    method: POST
    headers: &browser {content-type: application/grpc-web+proto}
    seen: &grpc {protocol: HTTP/2.0, headers: {content-type: application/grpc}}
    response: &translated {headers: {content-type: application/grpc-web+proto}}
  - {url: 'http://web:83/', method: POST, headers: *browser, seen: *grpc, response: *translated}
  - {url: 'http://browser/', method: POST, headers: *browser, seen: *grpc, response: *translated}
  - {from: plain-v1, url: 'http://web:83/', method: POST, headers: *browser, seen: *grpc, response: *translated}
  - {url: 'h2c://web:83/', method: POST, headers: {content-type: application/grpc}, seen: *grpc}
  - {url: 'http://web:81/', method: POST, headers: *browser, seen: {headers: *browser}}
  - {url: 'http://web:83/private', status: 403}

- name: a server with the protocol grpc-web translates it for a pod without a sidecar
  resources:
    Gateway edge: {selector: *pods, servers: [{port: {number: 80, name: browser, protocol: GRPC-WEB}, hosts: ['*']}]}
    VirtualService plain: {hosts: ['*'], gateways: [edge], http: [{route: [{destination: {host: plain, port: {number: 82}}}]}]}
  requests:
  - {from: internet, url: 'http://shop.example.com/', method: POST, headers: *browser, seen: *grpc, response: *translated}

- name: an https redirect applies without a route and ignores the header of an untrusted client
  resources:
    Gateway edge: &redirecting {selector: *pods, servers: [{port: *http, hosts: ['*'], tls: {httpsRedirect: true}}]}
    VirtualService shop: &shop {hosts: [shop.example.com], gateways: [edge], http: [{route: *web}]}
    VirtualService secure: {hosts: [secure.example.com], gateways: [edge], http: [{route: [{destination: {host: web, port: {number: 443}}}]}]}
  requests:
  - {from: internet, url: 'http://unknown.example.com/a?b=c', status: 301, response: {headers: {location: 'https://unknown.example.com/a?b=c'}}}
  - {from: internet, url: 'http://secure.example.com/', status: 301}
  - {from: internet, url: 'http://shop.example.com/', headers: {x-forwarded-proto: https}, status: 301}

- name: an https redirect trusts the proxies of an envoy filter
  resources:
    Gateway edge: *redirecting
    VirtualService shop: *shop
    EnvoyFilter istio-system/hops:
      workloadSelector: {labels: *pods}
      configPatches:
      - applyTo: NETWORK_FILTER
        match: {context: GATEWAY, listener: {filterChain: {filter: {name: envoy.filters.network.http_connection_manager}}}}
        patch:
          operation: MERGE
          value:
            typed_config:
              '@type': type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
              xff_num_trusted_hops: 1
              normalize_path: true
  requests: &behind_balancer
  - {from: internet, url: 'http://shop.example.com/', headers: {x-forwarded-proto: https}, seen: {headers: {x-forwarded-proto: https}}}
  - {from: internet, url: 'http://shop.example.com/', headers: {x-forwarded-proto: http}, status: 301}
  - {from: internet, url: 'http://shop.example.com/', status: 301}
  - {from: internet, url: 'http://unknown.example.com/', headers: {x-forwarded-proto: https}, status: 404}

- name: a tcp server forwards a proxy protocol header that it does not expect
  resources:
    Gateway edge: &tcp {selector: *pods, servers: [{port: {number: 80, name: tcp, protocol: TCP}, hosts: ['*']}]}
    VirtualService tcp: &to_tcp
      hosts: [web.demo.svc.cluster.local]
      gateways: [edge]
      tcp: [{match: [{port: 80}], route: [{destination: {host: web, port: {number: 90}}}]}]
  requests:
  - {from: internet, url: 'tcp://edge.example.com:80', pods: [web-v1, web-v2]}
  - {from: internet, url: 'tcp://edge.example.com:80', prefix: &proxy "PROXY TCP4 192.0.2.1 203.0.113.1 4000 80\r\n", seen: {proxy: {contains: 192.0.2.1}}}

- name: an envoy filter makes a tcp server read the proxy protocol
  resources:
    Gateway edge: *tcp
    VirtualService tcp: *to_tcp
    EnvoyFilter istio-system/proxy-protocol:
      workloadSelector: {labels: *pods}
      configPatches:
      - applyTo: LISTENER
        patch: {operation: MERGE, value: {listener_filters: [{name: envoy.listener.proxy_protocol}, {name: envoy.listener.tls_inspector}]}}
  requests: &with_proxy_protocol
  - {from: internet, url: 'tcp://edge.example.com:80', prefix: *proxy, seen: {proxy: null}}
  - {from: internet, url: 'tcp://edge.example.com:80', closed: true}

- name: the claims of a token select the route of a gateway
  resources:
    Gateway edge: *edge
    RequestAuthentication istio-system/tokens:
      jwtRules:
      - issuer: https://id.example.com
        jwks: $JWKS
        outputClaimToHeaders: [{header: x-plan, claim: account.billing.plan}, {header: x-issuer, claim: iss}, {header: x-absent, claim: absent}]
    VirtualService claims: &claims
      hosts: [shop.example.com]
      gateways: [edge]
      http:
      - route: [{destination: {host: web}}]
        match:
        - {uri: {exact: /header}, headers: {X-Plan: {exact: gold}, x-issuer: {exact: 'https://id.example.com'}}}
        - {uri: {exact: /absent}, headers: {x-absent: {exact: forged}}}
        - {uri: {exact: /dots}, headers: {'@request.auth.claims.account.roles': {exact: buyer}, '@request.auth.claims.sub': {prefix: an}}}
        - {uri: {exact: /brackets}, headers: {'@request.auth.claims[account][roles]': {exact: buyer}, '@request.auth.claims[sub]': {prefix: an}}}
        - {uri: {exact: /regex}, headers: {'@request.auth.claims.sub': {regex: '(\W|^)(ana|ben)(\W|$)'}, '@request.auth.claims[account][roles]': {regex: 'b.{0,5}'}}}
        - {uri: {exact: /without}, withoutHeaders: {'@request.auth.claims.account.roles': {exact: buyer}}}
        - {uri: {exact: /both}, headers: {'@request.auth.claims[sub]': {prefix: an}}, withoutHeaders: {'@request.auth.claims[account][roles]': {regex: 'b.*'}}}
        - {uri: {exact: /url}, headers: {'@request.auth.claims[id@example.com/Team]': {exact: red}, '@request.auth.claims[id@example.com/site][city]': {exact: oslo}}}
  requests:
  - {from: internet, url: 'http://shop.example.com/header', token: &buyer {account: {roles: [reader, buyer], billing: {plan: gold}}}, headers: {x-plan: none}}
  - {from: internet, url: 'http://shop.example.com/header', token: &reader {account: {roles: [reader]}}, headers: {x-plan: gold}, status: 404}
  - {from: internet, url: 'http://shop.example.com/absent', token: *buyer, headers: {x-absent: forged}, status: 404}
  - {from: internet, url: 'http://shop.example.com/dots', token: *buyer, seen: {port: 8080}}
  - {from: internet, url: 'http://shop.example.com/dots', token: *reader, status: 404}
  - {from: internet, url: 'http://shop.example.com/dots', token: &other {sub: eve, account: {roles: buyer}}, status: 404}
  - {from: internet, url: 'http://shop.example.com/dots', token: {exp: 1, account: {roles: buyer}}, status: 401}
  - {from: internet, url: 'http://shop.example.com/dots', status: 404}
  - {from: internet, url: 'http://shop.example.com/dots', headers: {request.auth.claims.account.roles: buyer, request.auth.claims.sub: ana}, status: 404}
  - {from: internet, url: 'http://shop.example.com/brackets', token: *buyer}
  - {from: internet, url: 'http://shop.example.com/brackets', token: *reader, status: 404}
  - {from: internet, url: 'http://shop.example.com/brackets', token: *other, status: 404}
  - {from: internet, url: 'http://shop.example.com/brackets', token: {exp: 1, account: {roles: buyer}}, status: 401}
  - {from: internet, url: 'http://shop.example.com/brackets', status: 404}
  - {from: internet, url: 'http://shop.example.com/regex', token: *buyer}
  - {from: internet, url: 'http://shop.example.com/regex', token: *other, status: 404}
  - {from: internet, url: 'http://shop.example.com/without', token: *reader}
  - {from: internet, url: 'http://shop.example.com/without', token: *buyer, status: 404}
  - {from: internet, url: 'http://shop.example.com/both', token: *reader}
  - {from: internet, url: 'http://shop.example.com/both', token: *buyer, status: 404}
  - {from: internet, url: 'http://shop.example.com/url', token: {id@example.com/Team: red, id@example.com/site: {city: oslo}}}
  - {from: internet, url: 'http://shop.example.com/url', token: {id@example.com/Team: blue, id@example.com/site: {city: oslo}}, status: 404}
  - {from: internet, url: 'http://shop.example.com/url', token: {id@example.com/Team: red, id@example.com/site: {city: rome}}, status: 404}

- name: claims select no route without a request authentication
  resources: {Gateway edge: *edge, VirtualService claims: *claims}
  requests:
  - {from: internet, url: 'http://shop.example.com/dots', token: *buyer, status: 404}
  - {from: internet, url: 'http://shop.example.com/brackets', token: *buyer, status: 404}

- name: a gateway allows hosts and paths by the principal of the token
  resources:
    Gateway edge: *edge
    VirtualService all: &all {hosts: ['*.example.com'], gateways: [edge], http: [{route: *web}]}
    RequestAuthentication istio-system/tokens:
      jwtRules: [{issuer: 'https://id.example.com', jwks: $JWKS}, {issuer: 'https://partner.example.com', jwks: $JWKS}]
    AuthorizationPolicy istio-system/edge:
      selector: {matchLabels: *pods}
      rules:
      - {to: [{operation: {hosts: [ana.example.com]}}], from: [{source: {requestPrincipals: ['https://id.example.com/ana']}}]}
      - {to: [{operation: {hosts: [users.example.com]}}], from: [{source: {requestPrincipals: ['*']}}]}
      - {to: [{operation: {paths: [/health]}}]}
  requests:
  - {from: internet, url: 'http://ana.example.com/health'}
  - {from: internet, url: 'http://ana.example.com/', status: 403}
  - {from: internet, url: 'http://ana.example.com/', token: {}}
  - {from: internet, url: 'http://ana.example.com/', token: &partner {iss: 'https://partner.example.com', sub: ben}, status: 403}
  - {from: internet, url: 'http://ana.example.com/', token: {exp: 1}, status: 401}
  - {from: internet, url: 'http://users.example.com/', token: {}}
  - {from: internet, url: 'http://users.example.com/', token: *partner}
  - {from: internet, url: 'http://users.example.com/', status: 403}
  - {from: internet, url: 'http://other.example.com/', token: {}, status: 403}
  - {url: 'http://web/', token: {exp: 1}, status: 401}
  - {url: 'http://web/'}

- name: an https redirect routes the requests that a trusted proxy received with https
  settings: &one_proxy {ingress: {topology: {trusted_proxies: 1}}}
  resources: {Gateway edge: *redirecting, VirtualService shop: *shop}
  requests: *behind_balancer

- name: a gateway denies hosts in any case and the addresses that a trusted proxy reports
  settings: *one_proxy
  resources:
    Gateway edge: *edge
    VirtualService all: *all
    AuthorizationPolicy istio-system/edge:
      selector: {matchLabels: {app: istio-ingressgateway}}
      action: DENY
      rules:
      - to: [{operation: {hosts: [closed.example.com, '*.inner.example.com', 'test.example.*']}}, {operation: {paths: [/private]}}]
      - {to: [{operation: {hosts: [blocks.example.com]}}], from: [{source: {remoteIpBlocks: [192.0.2.7, 192.0.2.128/25]}}]}
      - {to: [{operation: {hosts: [office.example.com]}}], from: [{source: {notRemoteIpBlocks: [192.0.2.0/28]}}]}
      - {to: [{operation: {hosts: [condition.example.com]}}], when: [{key: remote.ip, values: [192.0.2.7, 192.0.2.128/25]}]}
  requests:
  - {from: internet, url: 'http://www.example.com/public'}
  - {from: internet, url: 'http://www.example.com/private', status: 403}
  - {from: internet, url: 'http://closed.example.com/', status: 403}
  - {from: internet, url: 'http://www.example.com/', headers: {host: Closed.Example.COM}, status: 403}
  - {from: internet, url: 'http://a.inner.example.com/', status: 403}
  - {from: internet, url: 'http://www.example.com/', headers: {host: A.INNER.example.com}, status: 403}
  - {from: internet, url: 'http://test.example.com/', status: 403}
  - {from: internet, url: 'http://www.example.com/', headers: {host: TEST.Example.com}, status: 403}
  - {from: internet, url: 'http://blocks.example.com/', headers: &listed {x-forwarded-for: 192.0.2.7}, status: 403}
  - {from: internet, url: 'http://blocks.example.com/', headers: &in_range {x-forwarded-for: 192.0.2.200}, status: 403}
  - {from: internet, url: 'http://blocks.example.com/', headers: &unlisted {x-forwarded-for: 192.0.2.20}}
  - {from: internet, url: 'http://office.example.com/', headers: *listed}
  - {from: internet, url: 'http://office.example.com/', headers: *unlisted, status: 403}
  - {from: internet, url: 'http://condition.example.com/', headers: *listed, status: 403}
  - {from: internet, url: 'http://condition.example.com/', headers: *in_range, status: 403}
  - {from: internet, url: 'http://condition.example.com/', headers: *unlisted}

- name: a login proxy of a gateway turns a cookie into the token that a policy requires
  settings: *one_proxy
  resources:
    Gateway edge: *edge
    VirtualService all: *all
    RequestAuthentication istio-system/tokens: {selector: &gateway {matchLabels: *pods}, jwtRules: [{issuer: 'https://id.example.com', jwks: $JWKS}]}
    AuthorizationPolicy istio-system/login:
      {selector: *gateway, action: CUSTOM, provider: {name: http}, rules: [{to: &staff [{operation: {hosts: [staff.example.com]}}]}]}
    AuthorizationPolicy istio-system/token: {selector: *gateway, action: DENY, rules: [{from: [{source: {notRequestPrincipals: ['*']}}], to: *staff}]}
  requests:
  - {from: internet, url: 'http://shop.example.com/', seen: {headers: {x-decided: null}}}
  - {from: internet, url: 'http://staff.example.com/', headers: {cookie: session=ana}, seen: {headers: {x-decided: /}}}
  - {from: internet, url: 'http://staff.example.com/', headers: {x-user: ana}, status: 403}
  - {from: internet, url: 'http://staff.example.com/', token: {}, status: 403}

- name: the number of trusted proxies selects the address of the client
  settings: {ingress: {topology: {trusted_proxies: 2}}}
  resources: {Gateway edge: *edge, VirtualService shop: *shop}
  requests:
  - from: internet
    url: http://shop.example.com/
    headers: {x-forwarded-for: '192.0.2.1, 192.0.2.2, 192.0.2.3'}
    seen: {headers: {x-envoy-external-address: 192.0.2.2, x-forwarded-for: '192.0.2.1, 192.0.2.2, 192.0.2.3,198.51.100.1'}}

- name: the topology makes a tcp server read the proxy protocol
  settings: {ingress: {topology: {proxy_protocol: true}}}
  resources: {Gateway edge: *tcp, VirtualService tcp: *to_tcp}
  requests: *with_proxy_protocol
