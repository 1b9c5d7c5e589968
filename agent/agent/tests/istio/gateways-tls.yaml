# Istio Gateways with TLS, and as egress gateways.

- name: each tls server has its certificate and its demands on clients
  resources:
    Gateway edge:
      selector: &pods {istio: ingressgateway}
      servers:
      - port: {number: 443, name: simple, protocol: HTTPS}
        hosts: [shop.example.com]
        tls: {mode: SIMPLE, credentialName: shop, cipherSuites: [ECDHE-ECDSA-AES128-GCM-SHA256, ECDHE-RSA-AES128-GCM-SHA256, AES256-SHA, unknown]}
      - {port: {number: 443, name: mutual, protocol: HTTPS}, hosts: [partners.example.com], tls: {mode: MUTUAL, credentialName: wildcard}}
      - {port: {number: 443, name: optional, protocol: HTTPS}, hosts: [all.example.com], tls: {mode: OPTIONAL_MUTUAL, credentialName: wildcard}}
      - {port: {number: 443, name: other-ca, protocol: HTTPS}, hosts: [other.example.com], tls: {mode: MUTUAL, credentialName: untrusted}}
      - {port: {number: 443, name: stream, protocol: TLS}, hosts: [db.example.com], tls: {mode: SIMPLE, credentialName: wildcard}}
      - {port: {number: 443, name: through, protocol: TLS}, hosts: [through.example.com], tls: {mode: PASSTHROUGH}}
    VirtualService all:
      hosts: ['*.example.com']
      gateways: [edge]
      http:
      - match: [{scheme: {exact: https}}]
        headers: {request: {add: {x-scheme: secure}}}
        route: &web [{destination: {host: web, port: {number: 80}}}]
      tcp: [{route: [{destination: {host: web, port: {number: 90}}}]}]
      tls: [{match: [{sniHosts: [through.example.com]}], route: [{destination: {host: plain}}]}]
  requests:
  - {from: internet, url: 'https://shop.example.com/', seen: {headers: {x-scheme: secure, x-forwarded-proto: https}}, response: {certificate: shop}}
  - {from: internet, url: 'h2://shop.example.com/', tls12: true, seen: {protocol: HTTP/1.1}}
  - {from: internet, url: 'https://partners.example.com/', certificate: partner, seen: {headers: {x-forwarded-client-cert: {contains: CN=partner}}}, response: {certificate: wildcard}}
  - {from: internet, url: 'https://partners.example.com/', closed: true}
  - {from: internet, url: 'https://partners.example.com/', certificate: untrusted, closed: true}
  - {from: internet, url: 'https://all.example.com/', seen: {headers: {x-forwarded-client-cert: {not: {contains: CN=partner}}}}}
  - {from: internet, url: 'https://all.example.com/', certificate: partner, seen: {headers: {x-forwarded-client-cert: {contains: CN=partner}}}}
  - {from: internet, url: 'https://other.example.com/', certificate: partner, closed: true}
  - {from: internet, url: 'https://other.example.com/', certificate: untrusted}
  - {from: internet, url: 'tls://db.example.com:443', seen: {port: 9090, tls: false}}
  - {from: internet, url: 'https://through.example.com/', seen: {port: 8443, sni: through.example.com}}
  - {from: internet, url: 'https://unknown.example.com/', closed: true}

- name: a server without its secret closes connections and leaves other servers alone
  resources:
    Gateway edge:
      selector: *pods
      servers:
      - {port: {number: 443, name: simple, protocol: HTTPS}, hosts: [shop.example.com], tls: {mode: SIMPLE, credentialName: shop}}
      - {port: {number: 443, name: missing, protocol: HTTPS}, hosts: [a.example.com], tls: {mode: SIMPLE, credentialName: missing}}
      - {port: {number: 443, name: no-ca, protocol: HTTPS}, hosts: [b.example.com], tls: {mode: MUTUAL, credentialName: wildcard, caCertCredentialName: missing}}
    VirtualService all: &all {hosts: ['*.example.com'], gateways: [edge], http: [{route: *web}]}
  requests:
  - {from: internet, url: 'https://shop.example.com/'}
  - {from: internet, url: 'https://a.example.com/', closed: true}
  - {from: internet, url: 'https://b.example.com/', certificate: partner, closed: true}

- name: a tls connection can request each host of its server
  resources:
    Gateway edge:
      selector: *pods
      servers:
      - port: {number: 443, name: front, protocol: HTTPS}
        hosts: [www.example.com, origin.example.com, empty.example.com]
        tls: &simple {mode: SIMPLE, credentialName: wildcard}
      - {port: {number: 443, name: others, protocol: HTTPS}, hosts: ['*'], tls: *simple}
    VirtualService www: {hosts: [www.example.com], gateways: [edge], http: [{directResponse: {status: 201}}]}
    VirtualService origin: {hosts: [origin.example.com], gateways: [edge], http: [{directResponse: {status: 202}}]}
  requests:
  - {from: internet, url: 'https://www.example.com/', sni: origin.example.com, status: 201}
  - {from: internet, url: 'https://origin.example.com/', sni: www.example.com, status: 202}
  - {from: internet, url: 'https://www.example.com/', sni: empty.example.com, status: 201}
  - {from: internet, url: 'https://empty.example.com/', sni: www.example.com, status: 404}
  - {from: internet, url: 'https://www.example.com/', sni: '', status: 201}

- name: the name of another server does not avoid a client certificate
  differs: Istio routes the first request without a client certificate, and answers the second one with 404.
  general: A `Host` header for another TLS server of the port
  resources:
    Gateway edge:
      selector: *pods
      servers:
      - {port: {number: 443, name: public, protocol: HTTPS}, hosts: ['*.example.com'], tls: *simple}
      - {port: {number: 443, name: private, protocol: HTTPS}, hosts: [admin.example.com], tls: {mode: MUTUAL, credentialName: wildcard}}
    VirtualService all: *all
  requests:
  - {from: internet, url: 'https://admin.example.com/', sni: www.example.com, status: 421}
  - {from: internet, url: 'https://www.example.com/', sni: admin.example.com, certificate: partner, status: 421}
  - {from: internet, url: 'https://admin.example.com/', certificate: partner}

- name: a gateway encrypts requests again for a server with its own tls
  resources:
    Gateway edge: {selector: *pods, servers: [{port: {number: 443, name: https, protocol: HTTPS}, hosts: [shop.example.com], tls: *simple}]}
    VirtualService shop: {hosts: [shop.example.com], gateways: [edge], http: [{route: [{destination: {host: web, port: {number: 443}}}]}]}
    DestinationRule istio-system/web: {host: web.demo.svc.cluster.local, trafficPolicy: {tls: {mode: SIMPLE, insecureSkipVerify: true}}}
  requests:
  - {from: internet, url: 'https://shop.example.com/', pods: [web-v1, web-v2], seen: {tls: true, port: 8443}}

- name: an egress gateway authorizes paths and identities and tokens
  resources:
    Gateway egress:
      selector: *pods
      servers:
      - {port: {number: 80, name: http, protocol: HTTP}, hosts: [open.example.org]}
      - {port: &https {number: 443, name: https, protocol: HTTPS}, hosts: ['*'], tls: {mode: ISTIO_MUTUAL}}
    VirtualService open:
      hosts: [open.example.org]
      gateways: [egress, mesh]
      http:
      - {match: [{gateways: [mesh], port: 80}], route: [{destination: {host: &gateway istio-ingressgateway.istio-system.svc.cluster.local, port: {number: 80}}}]}
      - {match: [{gateways: [egress], port: 80}], route: &plain [{destination: {host: plain, port: {number: 80}}}], headers: &marked {request: {add: {x-egress: passed}}}}
    VirtualService guarded:
      hosts: [client.example.org, token.example.org, both.example.org]
      gateways: [egress, mesh]
      http:
      - {match: [{gateways: [mesh], port: 80}], route: [{destination: {host: *gateway, port: {number: 443}}}]}
      - {match: [{gateways: [egress], port: 443}], route: *plain, headers: *marked}
    DestinationRule istio-system/egress: {host: *gateway, trafficPolicy: {portLevelSettings: [{port: {number: 443}, tls: {mode: ISTIO_MUTUAL}}]}}
    RequestAuthentication istio-system/tokens: {jwtRules: [{issuer: 'https://id.example.com', jwks: $JWKS}]}
    AuthorizationPolicy istio-system/egress:
      selector: {matchLabels: {app: istio-ingressgateway}}
      rules:
      - to: [{operation: {hosts: [open.example.org], paths: [/allowed]}}]
      - {to: [{operation: {hosts: [client.example.org]}}], from: [{source: {principals: &client [cluster.local/ns/demo/sa/client]}}]}
      - {to: [{operation: {hosts: [token.example.org]}}], from: [{source: {requestPrincipals: &ana ['https://id.example.com/ana']}}]}
      - {to: [{operation: {hosts: [both.example.org]}}], from: [{source: {principals: *client, requestPrincipals: *ana}}]}
  requests:
  - {url: 'http://open.example.org/allowed', seen: &passed {headers: {x-egress: passed}}}
  - {url: 'http://open.example.org/other', status: 403}
  - {url: 'http://client.example.org/', seen: {headers: {x-egress: passed, x-forwarded-client-cert: {contains: sa/client}}}}
  - {from: web-v1, url: 'http://client.example.org/', status: 403}
  - {from: web-v1, url: 'http://token.example.org/', token: {}, seen: *passed}
  - {url: 'http://token.example.org/', token: {sub: ben}, status: 403}
  - {url: 'http://both.example.org/', token: {}, seen: *passed}
  - {url: 'http://both.example.org/', token: {sub: ben}, status: 403}
  - {from: web-v1, url: 'http://both.example.org/', token: {}, status: 403}

- name: an egress gateway originates tls with the secret of a destination rule
  reported: Without `subjectAltNames`
  resources:
    Gateway egress: {selector: *pods, servers: [{port: *https, hosts: [&store store.other.svc.cluster.local], tls: {mode: ISTIO_MUTUAL}}]}
    DestinationRule egress:
      host: *gateway
      subsets: [{name: store, trafficPolicy: {portLevelSettings: [{port: {number: 443}, tls: {mode: ISTIO_MUTUAL, sni: *store}}]}}]
    VirtualService store:
      hosts: [*store]
      gateways: [egress, mesh]
      http:
      - {match: [{gateways: [mesh], port: 80}], route: [{destination: {host: *gateway, subset: store, port: {number: 443}}}]}
      - {match: [{gateways: [egress], uri: {exact: /mutual}}], route: [{destination: {host: *store, subset: mutual, port: {number: 443}}}], headers: *marked}
      - {match: [{gateways: [egress], uri: {exact: /other-ca}}], route: [{destination: {host: *store, subset: other-ca, port: {number: 443}}}]}
      - {match: [{gateways: [egress], port: 443}], route: [{destination: {host: *store, port: {number: 443}}}], headers: *marked}
    DestinationRule istio-system/store:
      host: *store
      trafficPolicy: {portLevelSettings: [{port: {number: 443}, tls: {mode: SIMPLE, credentialName: shop, sni: store.example.com}}]}
      subsets:
      - {name: mutual, trafficPolicy: {portLevelSettings: [{port: {number: 443}, tls: {mode: MUTUAL, credentialName: partner, sni: store.example.com}}]}}
      - {name: other-ca, trafficPolicy: {portLevelSettings: [{port: {number: 443}, tls: {mode: SIMPLE, credentialName: untrusted, sni: store.example.com}}]}}
  requests:
  - {url: 'http://store.other.svc.cluster.local/', pods: [store], seen: {tls: true, client: false, sni: store.example.com, headers: {x-egress: passed}}}
  - {url: 'http://store.other.svc.cluster.local/mutual', seen: {tls: true, client: true, headers: {x-egress: passed}}}
  - {url: 'http://store.other.svc.cluster.local/other-ca', status: 503}

- name: an egress gateway takes mtls on its http2 port and passes tls through to an external host
  resources:
    ServiceEntry vendor:
      hosts: [&vendor external.example.com]
      resolution: DNS
      ports: [{number: 80, name: http, protocol: HTTP}, {number: 443, name: tls, protocol: TLS}]
    Gateway egress:
      selector: *pods
      servers:
      - {port: {number: 80, name: mesh, protocol: HTTPS}, hosts: [*vendor], tls: {mode: ISTIO_MUTUAL}}
      - {port: {number: 443, name: tls, protocol: TLS}, hosts: [*vendor], tls: {mode: PASSTHROUGH}}
    DestinationRule egress: {host: *gateway, subsets: [{name: vendor, trafficPolicy: {tls: {mode: ISTIO_MUTUAL, sni: *vendor}}}]}
    DestinationRule vendor: {host: *vendor, subsets: [{name: encrypted, trafficPolicy: {tls: {mode: SIMPLE, credentialName: shop}}}]}
    VirtualService vendor:
      hosts: [*vendor]
      gateways: [mesh, egress]
      http:
      - {match: [{gateways: [mesh], port: 80}], route: [{destination: {host: *gateway, subset: vendor, port: {number: 80}}}]}
      - {match: [{gateways: [egress], port: 80}], route: [{destination: {host: *vendor, subset: encrypted, port: {number: 443}}}]}
      tls:
      - {match: [{gateways: [mesh], sniHosts: [*vendor]}], route: [{destination: {host: *gateway, port: {number: 443}}}]}
      - {match: [{gateways: [egress], sniHosts: [*vendor]}], route: [{destination: {host: *vendor, port: {number: 443}}}]}
    AuthorizationPolicy istio-system/egress:
      selector: {matchLabels: *pods}
      rules: [{from: [{source: {namespaces: [demo]}}], to: [{operation: {paths: [/ours]}}]}, {to: [{operation: {ports: ['8443']}}]}]
  requests:
  - {url: 'http://external.example.com/ours', seen: {tls: true, sni: *vendor, protocol: HTTP/1.1, source: 10.0.0.50}}
  - {url: 'http://external.example.com/theirs', status: 403}
  - {url: 'https://external.example.com/', seen: {source: 10.0.0.50}}

- name: a gateway sends no request without the secret of a destination rule
  resources:
    Gateway egress: {selector: *pods, servers: [{port: {number: 80, name: http, protocol: HTTP}, hosts: ['*']}]}
    VirtualService store:
      hosts: ['*']
      gateways: [egress]
      http:
      - {match: [{uri: {exact: /simple}}], route: [{destination: {host: *store, port: {number: 443}}}]}
      - {match: [{uri: {exact: /mutual}}], route: [{destination: {host: plain, port: {number: 443}}}]}
      - {route: *plain}
    DestinationRule istio-system/store: {host: *store, trafficPolicy: {tls: {mode: SIMPLE, credentialName: missing}}}
    DestinationRule istio-system/plain:
      host: plain.demo.svc.cluster.local
      trafficPolicy: {portLevelSettings: [{port: {number: 443}, tls: {mode: MUTUAL, credentialName: missing}}]}
  requests:
  - {from: internet, url: 'http://shop.example.com/'}
  - {from: internet, url: 'http://shop.example.com/simple', status: 503}
  - {from: internet, url: 'http://shop.example.com/mutual', status: 503}
