# An agent whose cluster has all options of sidecars.
cluster: east
clusterset: lab
servers: ["fed.example:7400"]
sidecars:
  enabled: true
  capture: node
  istio: true
  outboundTrafficPolicy: REGISTRY_ONLY
  pathNormalization: MERGE_SLASHES
  authorizers:
    login:
      service: "auth/login:80"
      protocol: http
      statusOnFailure: 503
      maxBodyBytes: 1048576
      allowPartialBody: true
      addedHeaders: {x-auth-request-redirect: "https://%REQ(:authority)%%REQ(:path)%"}
      responseHeaders: [set-cookie]
    opa: {service: "opa/opa:9191", protocol: grpc}
    web: {service: "auth/web:80", protocol: http, timeoutMillis: 200, allowOnFailure: true, requestHeaders: [x-user]}
telemetry:
  enabled: true
  providers:
    jaeger: {protocol: otlp-grpc, service: "observability/jaeger:4317"}
    short: {protocol: stdout, fields: {status: "%RESPONSE_CODE%", user.agent: "%REQ(USER-AGENT)%"}}
  defaultProviders: {accessLogging: [short], tracing: [jaeger]}
podMonitor: {enabled: true}
ambient: {enabled: true, istioLabel: true}
