# PeerAuthentications with the TLS modes of DestinationRules, and the header with the certificates of clients. The pods of `web` have a
# sidecar, and those of `plain` have none.

- name: a strict mesh with explicit mtls connects only sidecars
  resources:
    PeerAuthentication istio-system/default: &strict {mtls: {mode: STRICT}}
    DestinationRule istio-system/all: &all_mutual {host: '*', trafficPolicy: &mutual {tls: {mode: ISTIO_MUTUAL}}}
  requests: &only_sidecars
  - &http_mtls {url: 'http://web/', seen: &mtls {headers: {x-forwarded-client-cert: {contains: sa/client}}}}
  - {url: 'h2c://web:81/', seen: *mtls}
  - {url: 'h2c://web:82/a.B/C', method: POST, headers: {content-type: application/grpc}, seen: *mtls}
  - &https {url: 'https://web/', seen: {tls: true}}
  - &tcp {url: 'tcp://web:90'}
  - &plain_refused {from: plain-v1, url: 'http://web/', closed: true}
  - {from: plain-v1, url: 'https://web/', closed: true}
  - &plain_tcp_refused {from: plain-v1, url: 'tcp://web:90', closed: true}
  - &to_plain_fails {url: 'http://plain/', status: 503}
  - {url: 'tcp://plain:90', closed: true}

- name: a strict workload with explicit mtls connects only sidecars
  resources:
    PeerAuthentication web: {selector: &web {matchLabels: {app: web}}, mtls: {mode: STRICT}}
    DestinationRule web: &web_mutual {host: web, trafficPolicy: *mutual}
    DestinationRule plain: &plain_mutual {host: plain, trafficPolicy: *mutual}
  requests: *only_sidecars

- name: a permissive mesh with explicit mtls also accepts plaintext
  resources:
    PeerAuthentication istio-system/default: &permissive {mtls: {mode: PERMISSIVE}}
    DestinationRule istio-system/all: *all_mutual
  requests: &both_accepted
  - *http_mtls
  - *https
  - *tcp
  - &from_plain {from: plain-v1, url: 'http://web/', seen: &plaintext {headers: {x-forwarded-client-cert: null}}}
  - &from_plain_https {from: plain-v1, url: 'https://web/'}
  - &from_plain_tcp {from: plain-v1, url: 'tcp://web:90'}
  - *to_plain_fails

- name: a permissive workload with explicit mtls also accepts plaintext
  resources:
    PeerAuthentication web: {selector: *web, mtls: {mode: PERMISSIVE}}
    DestinationRule web: *web_mutual
    DestinationRule plain: *plain_mutual
  requests: *both_accepted

- name: a mesh without a peer authentication is permissive
  resources:
    DestinationRule istio-system/all: *all_mutual
  requests: *both_accepted

- name: a mesh that disables mtls on both sides uses plaintext
  resources:
    PeerAuthentication istio-system/default: &disabled {mtls: {mode: DISABLE}}
    DestinationRule istio-system/all: &all_plain {host: '*', trafficPolicy: &plain {tls: {mode: DISABLE}}}
  requests: &all_plaintext
  - {url: 'http://web/', seen: *plaintext}
  - {url: 'h2c://web:81/', seen: *plaintext}
  - *https
  - *tcp
  - *from_plain
  - *from_plain_https
  - *from_plain_tcp
  - &to_plain {url: 'http://plain/'}

- name: a permissive mesh accepts sidecars that disable mtls
  resources:
    PeerAuthentication istio-system/default: *permissive
    DestinationRule istio-system/all: *all_plain
  requests: *all_plaintext

- name: clients follow a mesh that disables mtls
  resources:
    PeerAuthentication istio-system/default: *disabled
  requests: *all_plaintext

- name: a workload that disables mtls on both sides uses plaintext
  resources:
    PeerAuthentication web: {selector: *web, mtls: {mode: DISABLE}}
    DestinationRule web: {host: web, trafficPolicy: *plain}
  requests: *all_plaintext

- name: clients follow the ports on which a strict workload disables mtls
  resources:
    PeerAuthentication web:
      selector: *web
      mtls: {mode: STRICT}
      portLevelMtls: {'8080': {mode: DISABLE}, '8081': {mode: DISABLE}, '8443': {mode: DISABLE}, '9090': {mode: DISABLE}}
  requests: *all_plaintext

- name: clients in a strict mesh use mtls only for pods with a sidecar
  resources:
    PeerAuthentication istio-system/default: *strict
  requests: [*http_mtls, *https, *tcp, *plain_refused, *plain_tcp_refused, *to_plain]

- name: a service that moves into the mesh gets mtls for each pod with a sidecar
  resources:
    PeerAuthentication default: *strict
    Service mixed: &mixed {clusterIP: 10.96.1.1, selector: {version: v2}, ports: [{name: http, port: 80, targetPort: 8080}]}
    VirtualService mixed: &by_path
      hosts: [mixed]
      http:
      - {match: [{uri: {prefix: /new}}], route: [{destination: {host: mixed, subset: new}}]}
      - route: [{destination: {host: mixed, subset: old}}]
    DestinationRule mixed: {host: mixed, subsets: &subsets [{name: new, labels: {app: web}}, {name: old, labels: {app: plain}}]}
  requests:
  - &to_new {url: 'http://mixed/new', pods: [web-v2], seen: *mtls}
  - &to_old {url: 'http://mixed/old', pods: [plain-v2], seen: *plaintext}

- name: a service that moves into the mesh without mtls reaches only the old pods
  resources:
    PeerAuthentication default: *strict
    Service mixed: *mixed
    VirtualService mixed: *by_path
    DestinationRule mixed: {host: mixed, subsets: *subsets, trafficPolicy: *plain}
  requests: [{url: 'http://mixed/new', status: 503}, *to_old]

- name: a service that moves into the mesh with explicit mtls reaches only the new pods
  resources:
    PeerAuthentication default: *strict
    Service mixed: *mixed
    VirtualService mixed: *by_path
    DestinationRule mixed: {host: mixed, subsets: *subsets, trafficPolicy: *mutual}
  requests: [*to_new, {url: 'http://mixed/old', status: 503}]

# No Service has the ports 80 and 443 of a pod.
- name: the mode of a port without a service replaces a strict or permissive default
  resources:
    PeerAuthentication v1:
      selector: &v1 {matchLabels: {app: web, version: v1}}
      mtls: {mode: STRICT}
      portLevelMtls: {'80': {mode: PERMISSIVE}}
    PeerAuthentication v2:
      selector: &v2 {matchLabels: {app: web, version: v2}}
      mtls: {mode: PERMISSIVE}
      portLevelMtls: {'80': {mode: STRICT}}
  requests: &ports_differ
  - {from: plain-v1, url: 'tcp://web-v1:80'}
  - {from: plain-v1, url: 'https://web-v1/', closed: true}
  - {from: plain-v1, url: 'http://web-v2/', closed: true}
  - {from: plain-v1, url: 'https://web-v2/'}
  - {from: plain-v1, url: 'tls://web-v2:80', sni: &mesh_sni outbound_.80_._.web.demo.svc.cluster.local, certificate: &peer 'spiffe://east.lab/ns/demo/sa/peer'}

- name: the mode of a port without a service can disable mtls or require it
  resources:
    PeerAuthentication v1: {selector: *v1, mtls: {mode: STRICT}, portLevelMtls: {'80': {mode: DISABLE}}}
    PeerAuthentication v2: {selector: *v2, mtls: {mode: DISABLE}, portLevelMtls: {'80': {mode: STRICT}}}
  requests: *ports_differ

- name: a policy protects ports without a service
  resources:
    PeerAuthentication default: *disabled
    AuthorizationPolicy ports: {rules: [{to: [{operation: {ports: ['80']}}]}]}
  requests:
  - {from: plain-v1, url: 'tcp://web-v1:80'}
  - {from: plain-v1, url: 'http://web-v1/'}
  - {from: plain-v1, url: 'https://web-v1/', closed: true}

- name: a service entry cannot force mtls for the address of a pod
  resources:
    PeerAuthentication default: *disabled
    ServiceEntry forced:
      hosts: [forced.example.com]
      addresses: [10.0.0.21]
      location: MESH_INTERNAL
      resolution: NONE
      ports: [{number: 80, name: tcp, protocol: TCP}]
    DestinationRule forced: {host: forced.example.com, trafficPolicy: *mutual}
  differs: Istio sends mTLS to the port that disables it, so the connection fails.
  general: With mTLS, unless the port disables it
  requests:
  - {url: 'tcp://web-v1:80'}

- name: a sidecar appends its client to the certificate of the client of a gateway
  resources:
    Gateway istio-system/partners:
      selector: {istio: ingressgateway}
      servers:
      - {port: {number: 443, name: https, protocol: HTTPS}, hosts: [partners.example.com], tls: {mode: MUTUAL, credentialName: wildcard}}
      - {port: {number: 80, name: http, protocol: HTTP}, hosts: [partners.example.com]}
    VirtualService partners:
      hosts: [partners.example.com]
      gateways: [istio-system/partners]
      http: [{route: [{destination: {host: web, port: {number: 80}}}]}]
  requests:
  - from: internet
    url: https://partners.example.com/
    certificate: partner
    seen:
      headers:
        x-forwarded-client-cert:
          contains: ['Subject="CN=partner"', 'DNS=partner.example.com,By=spiffe://east.lab/ns/demo/sa/web;', sa/istio-ingressgateway-service-account]
  - {url: 'http://web/', seen: {headers: {x-forwarded-client-cert: {contains: [';Subject="', ';URI=spiffe://east.lab/ns/demo/sa/client']}}}}
  # Only a proxy with the identity of a workload can name an earlier client.
  - from: plain-v1
    url: https://web-v1:8080/
    sni: *mesh_sni
    certificate: *peer
    headers: &forged {x-forwarded-client-cert: URI=forged, x_forwarded_client_cert: URI=forged, x-isthmus-client-cert: URI=forged}
    seen: {headers: {x-forwarded-client-cert: {contains: 'URI=forged,By='}, x_forwarded_client_cert: null, x-isthmus-client-cert: null}}
  - from: plain-v1
    url: https://web-v1:8080/
    sni: *mesh_sni
    certificate: spiffe://east.lab/isthmus/gateway
    headers: *forged
    seen: &removed {headers: {x-forwarded-client-cert: {not: {contains: forged}}, x_forwarded_client_cert: null}}
  # The element of the sidecar would become a part of this quoted value.
  - from: plain-v1
    url: https://web-v1:8080/
    sni: *mesh_sni
    certificate: *peer
    headers: {x-forwarded-client-cert: 'URI=forged;Subject="\"'}
    seen: *removed
  - {from: internet, url: 'https://partners.example.com/', certificate: partner, headers: *forged, seen: *removed}
  - {from: internet, url: 'http://partners.example.com/', headers: *forged, seen: *removed}
  - {url: 'http://web/', headers: *forged, seen: *removed}
  - {from: plain-v1, url: 'http://web/', headers: *forged, seen: *plaintext}
