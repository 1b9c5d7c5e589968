# Mesh-wide traces.
apiVersion: telemetry.istio.io/v1
kind: Telemetry
metadata: {name: traces, namespace: isthmus-system}
spec:
  tracing: [{providers: [{name: zipkin}], randomSamplingPercentage: 10}]
