# The names under which clients and routes reach a Service.

- name: a pod that calls itself passes its sidecar only through a Service
  requests:
  - {url: 'http://client/', pods: [client], seen: {headers: {x-envoy-attempt-count: 1, x-forwarded-client-cert: {contains: sa/client}}}}
  - {url: 'http://127.0.0.1:8080/', pods: [client], seen: &direct {headers: {x-envoy-attempt-count: null, x-forwarded-client-cert: null}}}
  - {url: 'http://10.0.0.10:8080/', pods: [client], seen: *direct}

- name: the pods of a headless Service get mTLS with each form of the host
  resources:
    Service peers: {clusterIP: None, selector: {app: web}, ports: [{name: http, port: 8080}, {name: auto, port: 9091}]}
    PeerAuthentication default: {mtls: {mode: STRICT}}
  requests:
  - {url: 'http://peers.demo.svc.cluster.local:8080/', seen: &mtls {headers: {x-forwarded-client-cert: {contains: sa/client}}}}
  - {url: 'http://peers:8080/', headers: {host: peers}, seen: *mtls}
  - {url: 'http://peers:8080/', headers: {host: 'peers.demo.svc:4444'}, seen: *mtls}
  - {url: 'http://peers:8080/', headers: {host: 'member-0.peers:8080'}, seen: *mtls}
  - {url: 'http://peers:8080/', headers: {host: 'member-0.peers.demo.svc.cluster.local:4444'}, seen: *mtls}
  - {url: 'http://10.0.0.21:8080/', pods: [web-v1], seen: *mtls}
  - {url: 'http://peers.demo.svc.cluster.local:9091/'}
  - {url: 'http://peers:9091/', headers: {host: peers}}
  - {url: 'http://peers:9091/', headers: {host: 'peers.demo.svc:4444'}}
  - {url: 'http://peers:9091/', headers: {host: 'member-0.peers:9091'}}
  - {url: 'http://peers:9091/', headers: {host: 'member-0.peers.demo.svc.cluster.local:4444'}}
  - {url: 'http://10.0.0.21:9091/', headers: {host: 10.0.0.21}, pods: [web-v1]}

- name: Services for the same pods can share a port or a target port
  resources:
    Service same: {clusterIP: 10.96.1.1, selector: {app: web}, ports: [{name: http, port: 80, targetPort: 8080}]}
    Service other-target: {clusterIP: 10.96.1.2, selector: {app: web}, ports: [{name: tcp, port: 80, targetPort: 9090}]}
    Service other-port: {clusterIP: 10.96.1.3, selector: {app: web}, ports: [{name: http, port: 4444, targetPort: 8080}]}
    Service other-both: {clusterIP: 10.96.1.4, selector: {app: web}, ports: [{name: http, port: 4445, targetPort: 80}]}
  requests:
  - {url: 'http://same/', seen: {port: 8080}}
  - {url: 'tcp://other-target:80', seen: {port: 9090, protocol: TCP}}
  - {url: 'http://other-port:4444/', seen: {port: 8080}}
  - {url: 'http://other-both:4445/', seen: {port: 80}}
  - {url: 'http://web/', seen: {port: 8080}}

- name: an ExternalName Service has all ports of its target
  resources:
    PeerAuthentication default: {mtls: {mode: STRICT}}
    Service bare: {type: ExternalName, externalName: web.demo.svc.cluster.local}
    Service listed: {type: ExternalName, externalName: web.demo.svc.cluster.local, ports: &http [{name: http, port: 80}]}
  requests:
  - {url: 'http://bare/', seen: *mtls}
  - {url: 'http://bare:91/'}
  - {url: 'tcp://bare:90'}
  - {url: 'https://bare/'}
  - {url: 'http://listed/', seen: *mtls}
  - {url: 'http://listed:91/'}
  - {url: 'tcp://listed:90'}
  - {url: 'https://listed/'}

- name: sidecars and gateways forward to the target of an ExternalName Service
  resources:
    Service shop: {type: ExternalName, externalName: web.demo.svc.cluster.local, ports: *http}
    Service bare: {type: ExternalName, externalName: store.other.svc.cluster.local}
    Service partner: {type: ExternalName, externalName: external-2.example.com, ports: *http}
    ServiceEntry partner: {hosts: [external-2.example.com], ports: [{number: 80, name: http, protocol: HTTP}], resolution: DNS}
    DestinationRule web: {host: web, subsets: [{name: v2, labels: {version: v2}}]}
    Gateway front: &front {selector: {istio: ingressgateway}, servers: [{port: {number: 80, name: http, protocol: HTTP}, hosts: ['*']}]}
    VirtualService plain:
      hosts: [plain]
      http:
      - {match: [{uri: {exact: /subset}}], route: [{destination: {host: shop, subset: v2}}]}
      - {match: [{uri: {exact: /outside}}], route: &partner [{destination: {host: partner}}]}
      - route: [{destination: {host: shop.demo.svc.cluster.local, port: {number: 80}}}]
      tcp: [{route: [{destination: {host: bare, port: {number: 90}}}]}]
    VirtualService front:
      hosts: [shop.example.com, shop.demo.svc.cluster.local]
      gateways: [front]
      http:
      - {match: [{uri: {exact: /outside}}], route: *partner}
      - {match: [{uri: {exact: /bare}}], route: [{destination: {host: bare, port: {number: 80}}}]}
      - route: [{destination: {host: shop, port: {number: 80}}}]
  requests:
  - {url: 'http://plain/', pods: [web-v1, web-v2], seen: *mtls}
  - {url: 'http://plain/subset', count: 4, pods: [web-v2]}
  - {url: 'http://plain/outside', pods: [external-2]}
  - {url: 'tcp://plain:90', pods: [store]}
  - {from: internet, url: 'http://shop.example.com/', pods: [web-v1, web-v2]}
  - {from: internet, url: 'http://shop.example.com/', headers: {host: shop.demo.svc.cluster.local}, pods: [web-v1, web-v2]}
  - {from: internet, url: 'http://shop.example.com/bare', pods: [store]}
  - {from: internet, url: 'http://shop.example.com/outside', pods: [external-2]}

- name: routes for an ExternalName Service apply to the requests that name it
  resources:
    Service shop: {type: ExternalName, externalName: store.other.svc.cluster.local, ports: *http}
    VirtualService shop:
      hosts: [shop]
      http: [{match: [{uri: {prefix: /api}}], rewrite: {uri: /v2}, route: [{destination: {host: shop}}]}]
  requests:
  - {url: 'http://shop/api/items', pods: [store], seen: {path: /v2/items}}
  - {url: 'http://shop.demo.svc.cluster.local/api/items', seen: {path: /v2/items}}
  - {url: 'http://shop/other', status: 404}
  - {url: 'http://store.other/api/items', seen: {path: /api/items}}
  - {from: guest, url: 'http://shop.demo/api/items', seen: {path: /v2/items}}
  - {from: guest, url: 'http://store.other/api/items', headers: {host: shop}, seen: {path: /api/items}}

- name: routes for an ExternalName Service with an external target have no effect
  differs: Istio responds with status 204.
  resources:
    Service partner: {type: ExternalName, externalName: external.example.com, ports: *http}
    VirtualService partner: {hosts: [partner], http: [{directResponse: {status: 204}}]}
  requests:
  - {url: 'http://partner/', address: external, pods: [external]}

- name: sidecars follow a VirtualService for a gateway for its Service and its other hosts
  resources:
    Gateway front: *front
    VirtualService web:
      hosts: [web, shop.example.com, shop.test]
      gateways: [mesh, front]
      http: [{headers: {request: {set: {x-routed: 'yes'}}}, route: [{destination: {host: web, port: {number: 80}}}]}]
  requests:
  - {url: 'http://web/', seen: &routed {headers: {x-routed: 'yes'}}}
  - {url: 'http://shop.example.com/', pods: [web-v1, web-v2], seen: *routed}
  - {url: 'http://shop.example.com:81/', pods: [web-v1, web-v2], seen: *routed}
  - {url: 'http://shop.test/', pods: [web-v1, web-v2], seen: *routed}
  - {url: 'http://other.example.com/', pods: [external]}
  - {from: internet, url: 'http://shop.example.com/', seen: *routed}

- name: the most specific host applies to a Service
  resources:
    VirtualService cluster: {hosts: ['*.svc.cluster.local'], http: [{directResponse: {status: 201}}]}
    VirtualService namespace: {hosts: ['*.demo.svc.cluster.local'], http: [{route: [{destination: {host: store.other.svc.cluster.local}}]}]}
    VirtualService web: {hosts: [web], http: [{match: [{uri: {exact: /own}}], directResponse: {status: 203}}]}
  requests:
  - {url: 'http://store.other/', status: 201}
  - {url: 'http://plain/', pods: [store]}
  - {from: guest, url: 'http://plain.demo/', pods: [store]}
  - {url: 'http://web/own', status: 203}
  - {url: 'http://web/', status: 404}

- name: a destination that no Service can have fails only its own requests
  resources:
    VirtualService web:
      hosts: [web]
      http:
      - {match: [{uri: {exact: /typo}}], route: [{destination: {host: web.svc.cluster.local}}]}
      - {directResponse: {status: 204}}
  requests:
  - {url: 'http://web/typo', status: 503}
  - {url: 'http://web/', status: 204}

- name: the address selects a Service, whatever the host is
  differs: Istio forwards the request to plain.
  general: A sidecar selects a Service by
  requests:
  - {url: 'http://web/', headers: {host: plain}, count: 4, pods: [web-v1, web-v2]}

- name: the ExternalName Services of another namespace leave the requests for their targets and names alone
  reported: ExternalName Service other/loop
  resources: &intruder
    Service other/web: {type: ExternalName, externalName: web.demo.svc.cluster.local, ports: *http}
    Service other/plain: {type: ExternalName, externalName: store.other.svc.cluster.local, ports: *http}
    Service other/pods: {type: ExternalName, externalName: headless.demo.svc.cluster.local, ports: *http}
    Service other/loop: {type: ExternalName, externalName: loop.other.svc.cluster.local}
    Service org/partner: {type: ExternalName, externalName: inbox.org.svc.cluster.local}
    Service org/inbox: {clusterIP: 10.96.1.1, selector: {app: inbox}, ports: *http}
    VirtualService other/intruder: {hosts: [web, plain, pods, loop], http: [{directResponse: {status: 418}}]}
    ServiceEntry partner: {hosts: [partner.org], resolution: STATIC, endpoints: [{address: 203.0.113.2}], ports: [{number: 80, name: http, protocol: HTTP}]}
    VirtualService partner: {hosts: [partner.org], http: [{route: [{destination: {host: partner.org}}]}]}
    VirtualService plain: {hosts: [plain], http: [{headers: {request: {set: {x-routed: 'yes'}}}, route: [{destination: {host: plain}}]}]}
  requests:
  - {from: guest, url: 'http://web.demo/', headers: {host: web}, status: 418}
  - {url: 'http://web/', pods: [web-v1, web-v2], seen: *mtls}
  - {url: 'http://web.demo.svc.cluster.local/', pods: [web-v1, web-v2]}
  - {url: 'tcp://web:90', pods: [web-v1, web-v2]}
  - {url: 'http://plain/', pods: [plain-v1, plain-v2, plain-v3], seen: *routed}
  - {url: 'http://headless/', pods: [plain-v1]}
  - {url: 'http://partner.org/', address: external, pods: [external-2]}

- name: with the default semantics, the routes for an ExternalName Service apply only in its namespace
  settings: {semantics: isthmus}
  reported: ExternalName Service other/loop
  resources: *intruder
  requests:
  - {from: guest, url: 'http://web.demo/', headers: {host: web.other}, status: 418}
  - {url: 'http://web/', headers: {host: web.other}, pods: [web-v1, web-v2]}
  - {url: 'http://web/', pods: [web-v1, web-v2], seen: *mtls}
  - {url: 'http://plain/', pods: [plain-v1, plain-v2, plain-v3], seen: *routed}
  - {url: 'http://headless/', pods: [plain-v1]}
  - {url: 'http://partner.org/', address: external, pods: [external-2]}
