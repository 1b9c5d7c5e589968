# Chart values for the tests, beside those of deploy/kind/values.yaml.
ambient: {enabled: true, machines: true, istioLabel: true, accessLog: true, drainSeconds: 30}
telemetry:
  enabled: true
  providers:
    jaeger: {protocol: zipkin, service: "observability/jaeger:9411"}
