# Rules whose effect depends on redirected connections.
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: peers, namespace: orchard}
spec:
  hosts: [peers]
  http: [{headers: {request: {set: {x-route: peers}}}, route: [{destination: {host: peers}}]}]
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: alias, namespace: orchard}
spec:
  hosts: [books.vendor.test]
  http: [{route: [{destination: {host: ledger, port: {number: 9080}}}]}]
---
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: ledger, namespace: orchard}
spec:
  host: ledger
  trafficPolicy: {loadBalancer: {simple: PASSTHROUGH}}
---
apiVersion: networking.istio.io/v1alpha3
kind: EnvoyFilter
metadata: {name: port, namespace: istio-system}
spec:
  workloadSelector: {labels: {app: ledger}}
  configPatches:
    - applyTo: HTTP_FILTER
      match: {context: SIDECAR_INBOUND, listener: {portNumber: 9081}}
      patch:
        operation: INSERT_BEFORE
        value:
          name: limit
          typed_config:
            "@type": type.googleapis.com/udpa.type.v1.TypedStruct
            type_url: type.googleapis.com/envoy.extensions.filters.http.local_ratelimit.v3.LocalRateLimit
            value:
              stat_prefix: limit
              token_bucket: {max_tokens: 1, fill_interval: 3600s}
              filter_enabled: {default_value: {numerator: 100}}
              filter_enforced: {default_value: {numerator: 100}}
