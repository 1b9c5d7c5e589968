# RequestAuthentications at sidecars, and with an authorizer. Both issuers sign with the same key.

- name: a valid token becomes headers and an invalid one is rejected
  resources:
    RequestAuthentication web:
      selector: &web {matchLabels: {app: web}}
      jwtRules:
      - issuer: https://id.example.com
        jwks: $JWKS
        outputPayloadToHeader: x-claims
        outputClaimToHeaders: [{header: x-issuer, claim: iss}, {header: x-since, claim: iat}, {header: x-city, claim: home.address.city}]
      - {issuer: partner, jwks: $JWKS, outputPayloadToHeader: x-claims, forwardOriginalToken: true}
  requests:
  - url: http://web/
    token: {iat: 1700000000, home: {address: {city: Oslo}}}
    headers: {x-city: forged}
    seen: {headers: {authorization: null, x-claims: {contains: eyJ}, x-issuer: 'https://id.example.com', x-since: '1700000000', x-city: Oslo}}
  - {url: 'http://web/', token: {iss: partner}, seen: {headers: {authorization: {contains: Bearer ey}, x-claims: {contains: eyJ}}}}
  - {url: 'http://web/', headers: {x-city: forged, x-claims: forged}, seen: {headers: {x-city: null, x-claims: null}}}
  - {url: 'http://web/', token: {exp: 1}, status: 401}
  - {url: 'http://web/', token: {}, forged: true, status: 401}
  - {url: 'http://web/', token: {iss: stranger}, status: 401}
  - {url: 'http://web/', method: OPTIONS, token: {exp: 1}, headers: {origin: 'https://shop.example.com', access-control-request-method: PUT}}
  - {url: 'http://web/', method: OPTIONS, token: {exp: 1}, headers: {access-control-request-method: PUT}, status: 401}
  - {url: 'http://plain/', token: {exp: 1}}

- name: the audiences of several resources add up
  resources:
    RequestAuthentication audiences:
      selector: *web
      jwtRules:
      - {issuer: 'https://id.example.com', jwks: $JWKS, audiences: [shop]}
      - {issuer: partner, jwks: $JWKS, audiences: [warehouse]}
    RequestAuthentication partner: {selector: *web, jwtRules: [{issuer: partner, jwks: $JWKS}]}
  requests:
  - {url: 'http://web/', token: {aud: shop}}
  - {url: 'http://web/', token: {aud: null}, status: 403}
  - {url: 'http://web/', token: {iss: partner, aud: null}}

- name: an issuer without keys rejects its tokens but not requests without one
  resources:
    RequestAuthentication istio-system/all: {jwtRules: [{issuer: partner}, {issuer: 'https://id.example.com', jwks: $JWKS}]}
  requests:
  - {url: 'http://web/', token: {iss: partner}, status: 401}
  - {url: 'http://web/', token: {exp: 1}, status: 401}
  - {url: 'http://web/', token: {}}
  - {url: 'http://web/'}

- name: tokens are read from the listed headers and parameters
  resources:
    RequestAuthentication web:
      selector: *web
      jwtRules:
      - issuer: https://id.example.com
        jwks: $JWKS
        fromHeaders: [{name: x-pass, prefix: 'Pass '}, {name: x-key, prefix: 'Key '}]
        fromParams: [pass, key]
    AuthorizationPolicy web:
      selector: *web
      rules: [{from: [{source: {requestPrincipals: ['https://id.example.com/ana']}}], to: [{operation: {methods: [GET]}}]}]
  requests:
  - {url: 'http://web/?pass=$TOKEN', token: {}}
  - {url: 'http://web/?key=$TOKEN', token: {}}
  - {url: 'http://web/?pass=$TOKEN&key=$TOKEN', token: {}}
  - {url: 'http://web/?pass=$TOKEN&key=broken', token: {}, status: 401}
  - {url: 'http://web/?password=$TOKEN', token: {}, status: 403}
  - {url: 'http://web/', token: {}, headers: {x-pass: Pass $TOKEN}}
  - {url: 'http://web/', token: {}, headers: {x-key: Key $TOKEN}}
  - {url: 'http://web/', token: {exp: 1}, headers: {x-key: Key $TOKEN}, status: 401}
  - {url: 'http://web/', token: {}, status: 403}
  - {url: 'http://web/', status: 403}

- name: policies read the principal and the claims of a token
  resources:
    RequestAuthentication all:
      jwtRules:
      - {issuer: 'https://id.example.com', jwks: $JWKS}
      - {issuer: partner, jwks: $JWKS, spaceDelimitedClaims: [roles, scope]}
    AuthorizationPolicy web:
      selector: *web
      rules:
      - {to: [{operation: {paths: [/ana]}}], from: [{source: {requestPrincipals: ['https://id.example.com/ana']}}]}
      - {to: [{operation: {paths: [/not-ana]}}], from: [{source: {notRequestPrincipals: ['https://id.example.com/ana']}}]}
      - {to: [{operation: {paths: [/any]}}], from: [{source: {requestPrincipals: ['*']}}]}
      - {to: [{operation: {paths: [/groups]}}], when: [{key: 'request.auth.claims[groups]', values: [staff]}]}
      - {to: [{operation: {paths: [/scope]}}], when: [{key: 'request.auth.claims[scope]', values: [buy, sell]}]}
      - {to: [{operation: {paths: [/permission]}}], when: [{key: 'request.auth.claims[permission]', values: [sell]}]}
      - {to: [{operation: {paths: [/roles]}}], when: [{key: 'request.auth.claims[roles]', values: [editor]}]}
      - {to: [{operation: {paths: [/nested]}}], when: [{key: 'request.auth.claims[home][address][city]', values: [Oslo]}]}
      - {to: [{operation: {paths: ['*/audience']}}], when: [{key: request.auth.audiences, values: [shop]}]}
      - {to: [{operation: {paths: [/presenter]}}], when: [{key: request.auth.presenter, values: [app]}]}
  requests:
  - {url: 'http://web/ana', token: {}, seen: {headers: {authorization: null}}}
  - {url: 'http://web/ana', token: {iss: partner}, status: 403}
  - {url: 'http://web/ana', token: {exp: 1}, status: 401}
  - {url: 'http://web/ana', status: 403}
  - {url: 'http://web/not-ana', token: {}, status: 403}
  - {url: 'h2c://web:81/not-ana', token: {iss: partner}}
  - {url: 'http://web/any', token: {iss: partner}}
  - {url: 'http://web/any', status: 403}
  - {url: 'http://web/groups', token: {groups: [guests, staff]}}
  - {url: 'http://web/groups', token: {groups: [guests]}, status: 403}
  - {url: 'http://web/scope', token: {scope: look sell}}
  - {url: 'http://web/scope', token: {scope: look}, status: 403}
  - {url: 'http://web/permission', token: {iss: partner, permission: look sell}}
  - {url: 'http://web/permission', token: {}, status: 403}
  - {url: 'http://web/roles', token: {iss: partner, roles: reader editor}}
  - {url: 'http://web/roles', token: {roles: reader editor}, status: 403}
  - {url: 'http://web/roles', status: 403}
  - {url: 'http://web/nested', token: {home: {address: {city: [Bergen, Oslo]}}}}
  - {url: 'http://web/nested', token: {home: {city: Oslo}}, status: 403}
  - {url: 'http://web/audience', token: {aud: shop}}
  - {url: 'http://web/audience', token: {aud: [bank, shop]}}
  - {url: 'http://web/presenter', token: {azp: app}}

- name: a required token must be present beside the optional ones
  differs: Releases before Istio 1.32 ignore `presence`, and forward requests without a token.
  resources:
    RequestAuthentication web:
      selector: *web
      jwtRules:
      - {issuer: 'https://id.example.com', jwks: $JWKS, presence: REQUIRED, forwardOriginalToken: true}
      - {issuer: partner, jwks: $JWKS, outputClaimToHeaders: [{header: x-partner, claim: sub}]}
      - {issuer: device, jwks: $JWKS, fromHeaders: [{name: x-device}], outputClaimToHeaders: [{header: x-serial, claim: sub}]}
  requests:
  - {url: 'http://web/', token: {}, headers: {x-partner: forged, x-serial: forged}, seen: {headers: {x-partner: null, x-serial: null}}}
  - {url: 'http://web/', status: 401}
  - {url: 'http://web/', token: {iss: partner}, status: 401}
  - {url: 'http://web/', token: {iss: device}, headers: {x-device: $TOKEN}, status: 401}
  - {url: 'http://web/', token: {}, headers: {x-device: broken}, status: 401}

- name: a login proxy at a gateway turns a cookie into the token
  settings: {authorizers: {http: {forwarded_headers: [authorization, 'x-login-*']}}}
  resources:
    Gateway istio-system/shop: &shop
      selector: {istio: ingressgateway}
      servers: [{port: {number: 80, name: http, protocol: HTTP}, hosts: [shop.example.com]}]
    VirtualService shop:
      hosts: [shop.example.com]
      gateways: [istio-system/shop]
      http: [{route: [{destination: {host: plain, port: {number: 80}}}]}]
    AuthorizationPolicy istio-system/login: &login
      selector: &gateway {matchLabels: {istio: ingressgateway}}
      action: CUSTOM
      provider: {name: http}
      rules: [{}]
    RequestAuthentication istio-system/staff:
      selector: *gateway
      jwtRules: &staff [{issuer: 'https://id.example.com', jwks: $JWKS, outputClaimToHeaders: [{header: x-subject, claim: sub}]}]
    AuthorizationPolicy istio-system/token:
      selector: *gateway
      action: DENY
      rules: [{from: [{source: {notRequestPrincipals: ['*']}}]}]
  requests:
  - {from: internet, url: 'http://shop.example.com/', headers: {cookie: session=ana}, seen: {headers: {x-subject: ana, x-login-user: ana}}}
  - {from: internet, url: 'http://shop.example.com/', headers: {cookie: session=ana}, token: {exp: 1}, seen: {headers: {x-subject: ana}}}
  - {from: internet, url: 'http://shop.example.com/', token: {}, status: 403, response: {body: denied}}
  - {from: internet, url: 'http://shop.example.com/', headers: {x-user: ana}, status: 403, response: {body: 'RBAC: access denied'}}
  - {from: internet, url: 'http://shop.example.com/', headers: {x-user: ana}, token: {}, forged: true, status: 401}

- name: a route that needs a token does not avoid the authorizer
  settings: {authorizers: {http: {forwarded_headers: [authorization, 'x-login-*']}}}
  resources:
    Gateway istio-system/shop: *shop
    VirtualService shop:
      hosts: [shop.example.com]
      gateways: [istio-system/shop]
      http:
      - match:
        - {uri: {exact: /claim}, headers: {'@request.auth.claims.sub': {exact: ana}}}
        - {uri: {exact: /header}, headers: {x-subject: {exact: ana}}}
        route: [{destination: {host: plain, port: {number: 80}}}]
    AuthorizationPolicy istio-system/login: *login
    RequestAuthentication istio-system/staff: {selector: *gateway, jwtRules: *staff}
  requests:
  - {from: internet, url: 'http://shop.example.com/claim', token: {}, status: 403, response: {body: denied}}
  - {from: internet, url: 'http://shop.example.com/header', token: {}, status: 403, response: {body: denied}}
  - {from: internet, url: 'http://shop.example.com/claim', headers: {cookie: session=ana}}
  - {from: internet, url: 'http://shop.example.com/other', headers: {cookie: session=ana}, status: 404}

- name: an authorizer at a sidecar is asked although its rule names a token
  settings: {authorizers: {http: {forwarded_headers: [authorization, 'x-login-*']}}}
  resources:
    RequestAuthentication web: {selector: *web, jwtRules: *staff}
    # Istio rejects this rule, because no token is verified before the authorizer.
    AuthorizationPolicy login:
      selector: *web
      action: CUSTOM
      provider: {name: http}
      rules: [{from: [{source: {requestPrincipals: ['*']}}], to: [{operation: {ports: ['8080'], paths: [/cart]}}]}]
  requests:
  - {url: 'http://web/cart', headers: {cookie: session=ana}, seen: {headers: {x-subject: ana}}}
  - {url: 'http://web/cart', token: {}, status: 403, response: {body: denied}}
  - {url: 'http://web/books', token: {}}
