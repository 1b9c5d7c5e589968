# Access logs of failed inbound requests.
apiVersion: telemetry.istio.io/v1
kind: Telemetry
metadata: {name: logs, namespace: shop}
spec:
  accessLogging: [{providers: [{name: envoy}], match: {mode: SERVER}, filter: {expression: response.code >= 500}}]
