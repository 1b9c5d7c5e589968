# Chart values for `up.sh --telemetry`.
telemetry:
  enabled: true
  providers:
    # The Service is in east. Other clusters import it.
    jaeger: {protocol: zipkin, service: "observability/jaeger:9411"}
