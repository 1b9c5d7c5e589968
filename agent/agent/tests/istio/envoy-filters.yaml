# EnvoyFilters.

- name: scripts and virtual hosts add headers at both sidecars
  resources:
    EnvoyFilter client:
      workloadSelector: {labels: {app: client}}
      configPatches:
      - applyTo: HTTP_FILTER
        match:
          context: SIDECAR_OUTBOUND
          listener: &router
            filterChain: {filter: {name: envoy.filters.network.http_connection_manager, subFilter: {name: envoy.filters.http.router}}}
        patch:
          operation: INSERT_BEFORE
          value:
            name: stamp
            typed_config:
              '@type': type.googleapis.com/envoy.extensions.filters.http.lua.v3.Lua
              inlineCode: function envoy_on_request(handle) handle:headers():add("x-script", "out") end
      - applyTo: VIRTUAL_HOST
        match: {context: SIDECAR_OUTBOUND}
        patch: {operation: MERGE, value: {request_headers_to_add: [{header: {key: x-host, value: out}}]}}
    EnvoyFilter web:
      workloadSelector: {labels: {app: web}}
      configPatches:
      - applyTo: HTTP_FILTER
        match: {context: SIDECAR_INBOUND, listener: *router}
        patch:
          operation: INSERT_BEFORE
          value:
            name: stamp
            typed_config:
              '@type': type.googleapis.com/envoy.extensions.filters.http.lua.v3.Lua
              inlineCode: function envoy_on_request(handle) handle:headers():add("x-script", "in") end
      - applyTo: VIRTUAL_HOST
        match: {context: SIDECAR_INBOUND}
        patch: {operation: MERGE, value: {request_headers_to_add: [{header: {key: x-host, value: in}}]}}
      - applyTo: HTTP_ROUTE
        match: {context: SIDECAR_INBOUND, routeConfiguration: {vhost: {name: inbound|http|8081}}}
        patch: {operation: MERGE, value: {requestHeadersToRemove: [x-secret]}}
    VirtualService plain: {hosts: [plain], http: [{headers: {request: {set: {x-route: plain}}}, route: [{destination: {host: plain}}]}]}
  requests:
  - {url: 'http://web/', headers: {x-secret: kept}, seen: {headers: {x-script: 'out,in', x-host: 'out,in', x-secret: kept}}}
  - {url: 'h2c://web:81/', headers: {x-secret: removed}, seen: {headers: {x-secret: null}}}
  - {url: 'http://plain/', seen: {headers: {x-script: out, x-host: out, x-route: plain}}}
  - {from: web-v1, url: 'http://plain/', seen: {headers: {x-script: null, x-host: null}}}

- name: a gateway gets the patches for its version, its route configurations and its listeners
  resources:
    Gateway front: &front
      selector: {istio: ingressgateway}
      servers: [{port: {number: 80, name: http, protocol: HTTP}, hosts: ['*']}]
    VirtualService shop: &shop
      hosts: [shop.example.com]
      gateways: [front]
      http: [{route: [{destination: {host: plain, port: {number: 80}}}]}]
    EnvoyFilter istio-system/edge:
      workloadSelector: {labels: {istio: ingressgateway}}
      configPatches:
      - applyTo: NETWORK_FILTER
        match: {context: GATEWAY, proxy: {proxyVersion: '^1\.\d+'}}
        patch: &slashes
          operation: MERGE
          value:
            typed_config:
              '@type': type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
              merge_slashes: true
      - applyTo: ROUTE_CONFIGURATION
        match: {context: GATEWAY}
        patch:
          operation: MERGE
          value:
            response_headers_to_add:
            - {header: {key: x-frame-options, value: deny}, append: false}
            - {header: {key: cache-control, value: no-store}, append_action: ADD_IF_ABSENT}
            response_headers_to_remove: [x-powered-by]
      - applyTo: ROUTE_CONFIGURATION
        match: {context: GATEWAY, routeConfiguration: {portNumber: 443}}
        patch: {operation: MERGE, value: {response_headers_to_add: [{header: {key: x-secure, value: 'true'}}]}}
      - applyTo: LISTENER
        match: {context: GATEWAY}
        patch:
          operation: MERGE
          value:
            per_connection_buffer_limit_bytes: 131072
            connection_balance_config: {exact_balance: {}}
            socket_options: [{level: 1, name: 9, int_value: 1, state: STATE_PREBIND}, {level: 6, name: 4, int_value: 100}]
  requests:
  - from: internet
    url: 'http://shop.example.com/a//b'
    seen: {path: /a/b}
    response: {headers: {x-frame-options: deny, cache-control: no-store, x-secure: null}}
  - {from: internet, url: 'http://shop.example.com/?header=x-frame-options:sameorigin', response: {headers: {x-frame-options: deny}}}
  - {from: internet, url: 'http://shop.example.com/?header=cache-control:public', response: {headers: {cache-control: public}}}
  - {from: internet, url: 'http://shop.example.com/?header=x-powered-by:steam', response: {headers: {x-powered-by: null}}}

- name: the buffer limit of a listener bounds the bodies that a script reads
  resources:
    Gateway front: *front
    VirtualService shop: *shop
    EnvoyFilter istio-system/edge:
      configPatches:
      - {applyTo: LISTENER, match: {context: GATEWAY}, patch: {operation: MERGE, value: {per_connection_buffer_limit_bytes: 32}}}
      - applyTo: HTTP_FILTER
        match: {context: GATEWAY, listener: *router}
        patch:
          operation: INSERT_BEFORE
          value:
            name: reader
            typed_config:
              '@type': type.googleapis.com/envoy.extensions.filters.http.lua.v3.Lua
              inlineCode: function envoy_on_request(handle) handle:body() end
  requests:
  - {from: internet, url: 'http://shop.example.com/', method: POST, body: short, seen: {body: short}}
  - {from: internet, url: 'http://shop.example.com/', method: POST, body: This body has more bytes than the buffer of the listener., status: 413}

- name: a patch for another version has no effect
  reported: proxyVersion does not match
  resources:
    Gateway front: *front
    VirtualService shop: *shop
    EnvoyFilter istio-system/edge:
      configPatches:
      - {applyTo: NETWORK_FILTER, match: {context: GATEWAY, proxy: {proxyVersion: '^1\.9\.'}}, patch: *slashes}
      - applyTo: ROUTE_CONFIGURATION
        patch: {operation: MERGE, value: {response_headers_to_add: [{header: {key: x-hop, value: proxy}}]}}
  requests:
  - {from: internet, url: 'http://shop.example.com/a//b', seen: {path: /a//b}, response: {headers: {x-hop: proxy}}}
  - {url: 'http://web/', response: {headers: {x-hop: 'proxy,proxy'}}}
