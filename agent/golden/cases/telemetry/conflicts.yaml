# Telemetries that have no effect: a second one for the mesh, one with an unknown provider, and one in Istio's root namespace.
apiVersion: telemetry.istio.io/v1
kind: Telemetry
metadata: {name: old, namespace: isthmus-system, creationTimestamp: "2026-01-01T00:00:00Z"}
spec:
  tracing: [{providers: [{name: jaeger}]}]
---
apiVersion: telemetry.istio.io/v1
kind: Telemetry
metadata: {name: new, namespace: isthmus-system, creationTimestamp: "2026-01-02T00:00:00Z"}
spec:
  accessLogging: [{providers: [{name: envoy}]}]
---
apiVersion: telemetry.istio.io/v1
kind: Telemetry
metadata: {name: mesh, namespace: istio-system}
spec: {}
