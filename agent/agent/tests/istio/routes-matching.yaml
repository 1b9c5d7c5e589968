# Which rule of a VirtualService applies to a request or a connection at a sidecar.

- name: conditions on headers accept unusual names and pseudo-headers
  resources:
    VirtualService web:
      hosts: [web]
      http:
      - match: [{uri: {exact: /unusual}, headers: {"x~|`_^.-+*'&%$#!y": {exact: present}}}]
        route: &web [{destination: {host: web}}]
      - {match: [{uri: {exact: /pseudo}, headers: {':method': {exact: PUT}}}], route: *web}
  requests:
  - {url: 'http://web/unusual', headers: {"x~|`_^.-+*'&%$#!y": present}}
  - {url: 'http://web/unusual', status: 404}
  - {url: 'http://web/pseudo', method: PUT}
  - {url: 'http://web/pseudo', status: 404}

- name: withoutHeaders reads a missing header as an empty one, except for the regex *
  resources:
    VirtualService web:
      hosts: [web]
      http:
      - match:
        - {uri: {exact: /exact}, withoutHeaders: {x-team: {exact: blue}}}
        - {uri: {exact: /star}, withoutHeaders: {x-team: {regex: '*'}}}
        - {uri: {exact: /anything}, withoutHeaders: {x-team: {regex: '.*'}}}
        - {uri: {exact: /optional}, withoutHeaders: {x-team: {regex: '(blue)?'}}}
        fault: {abort: {httpStatus: 403, percentage: {value: 100}}}
        route: *web
      - route: *web
  requests:
  - {url: 'http://web/exact', headers: {x-team: blue}}
  - {url: 'http://web/exact', headers: {x-team: red}, status: 403}
  - {url: 'http://web/exact', status: 403}
  - {url: 'http://web/star', headers: {x-team: blue}}
  - {url: 'http://web/star', headers: {x-team: ''}}
  - {url: 'http://web/star', status: 403}
  - {url: 'http://web/anything', headers: {x-team: blue}}
  - {url: 'http://web/anything', headers: {x-team: ''}}
  - {url: 'http://web/anything'}
  - {url: 'http://web/optional', headers: {x-team: red}, status: 403}
  - {url: 'http://web/optional'}

- name: a regex for all paths hides later rules
  resources:
    VirtualService web:
      hosts: [web]
      http:
      - {match: [{uri: {regex: '.*'}}], fault: {abort: {httpStatus: 451, percentage: {value: 100}}}, route: *web}
      - route: *web
  requests:
  - {url: 'http://web/a', status: 451}

- name: a uri regex never sees the query
  resources:
    VirtualService web:
      hosts: [web]
      http:
      - {match: [{uri: {regex: '/cart(\?.*)?'}}], route: *web}
      - {match: [{uri: {regex: '/search\?q=.*'}}], route: *web}
  requests:
  - {url: 'http://web/cart'}
  - {url: 'http://web/cart?item=1', seen: {path: '/cart?item=1'}}
  - {url: 'http://web/carts', status: 404}
  - {url: 'http://web/search?q=a', status: 404}

- name: TCP routes select clients by labels and by namespace
  resources:
    VirtualService plain:
      hosts: [plain]
      tcp:
      - match: [{port: 90, sourceLabels: {app: web, version: v2}}, {port: 91, sourceNamespace: other}]
        route: [{destination: {host: plain, subset: v2}}]
      - {match: [{sourceLabels: {app: guest}}], route: [{destination: {host: plain, subset: v3}}]}
      - route: [{destination: {host: plain, subset: v1}}]
    DestinationRule plain:
      host: plain
      subsets: [{name: v1, labels: {version: v1}}, {name: v2, labels: {version: v2}}, {name: v3, labels: {version: v3}}]
  requests:
  - {from: web-v2, url: 'tcp://plain:90', count: 4, pods: [plain-v2]}
  - {from: web-v2, url: 'tcp://plain:91', count: 4, pods: [plain-v1]}
  - {from: web-v1, url: 'tcp://plain:90', count: 4, pods: [plain-v1]}
  - {from: guest, url: 'tcp://plain.demo:90', count: 4, pods: [plain-v3]}
  - {from: guest, url: 'tcp://plain.demo:91', count: 4, pods: [plain-v2]}
  - {url: 'tcp://plain:90', count: 4, pods: [plain-v1]}

- name: TLS routes for an external host select clients by labels
  resources:
    ServiceEntry external:
      hosts: [external.example.com, external-2.example.com]
      ports: [{number: 443, name: tls, protocol: TLS}]
      resolution: DNS
    VirtualService external:
      hosts: [external.example.com]
      tls:
      - match: [{sniHosts: [external.example.com], sourceLabels: {app: client}}]
        route: [{destination: {host: external-2.example.com}}]
  requests:
  - {url: 'https://external.example.com/', pods: [external-2]}
  - {from: web-v1, url: 'https://external.example.com/', pods: [external]}

- name: sidecars detect the protocol of undeclared ports
  resources:
    PeerAuthentication default: {mtls: {mode: STRICT}}
  requests:
  - {url: 'http://web/', seen: {host: web, headers: &mtls {x-forwarded-client-cert: {contains: sa/client}}}}
  - {url: 'http://web:91/', seen: {host: 'web:91', protocol: HTTP/1.1}}
  - {url: 'tcp://web:90', seen: {protocol: TCP}}
  - {url: 'tcp://web:91', seen: {protocol: TCP}}
  - url: 'h2c://web:82/shop.Cart/Add'
    method: POST
    headers: &grpc {content-type: application/grpc}
    seen: {host: 'web:82', protocol: HTTP/2.0, headers: *mtls}
  - {url: 'h2c://web:91/shop.Cart/Add', method: POST, headers: *grpc, seen: {host: 'web:91', protocol: HTTP/2.0}}

- name: HTTP/1.0 without a host reaches the server
  reported: without a protocol
  resources:
    ServiceEntry external:
      hosts: [external.example.com]
      ports: [{number: 80, name: http, protocol: HTTP}, {number: 9091, name: auto}]
      resolution: DNS
  requests:
  - {url: 'greeting://web:91', prefix: &old "GET / HTTP/1.0\r\n\r\n"}
  - {url: 'greeting://external.example.com:80', prefix: *old}
  - {url: 'greeting://external.example.com:9091', prefix: *old}

- name: HTTP/1.0 also reaches a port that is declared as HTTP
  differs: Istio responds with status 426.
  general: HTTP/1.0 on an HTTP port
  requests:
  - {url: 'greeting://web:80', prefix: *old}

- name: sidecars refuse connections to their own listeners
  requests:
  - {url: 'tcp://10.0.0.21:15001', closed: true}
  - {url: 'tcp://10.0.0.21:15006', closed: true}
  - {from: plain-v1, url: 'http://10.0.0.21:15001/', closed: true}
  - {from: plain-v1, url: 'http://10.0.0.21:15006/', closed: true}
  - {url: 'http://10.0.0.21:8080/', pods: [web-v1]}
