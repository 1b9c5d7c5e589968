# Chart values for the tests, beside those of deploy/kind/values.yaml.
ambient: {enabled: true, machines: true, istioLabel: true, accessLog: true, drainSeconds: 30}
# With the default requests, a rollout preempts the pods of the tests on a node with two cores.
agent: {resources: {requests: {cpu: 50m}}}
gateway:
  # Each request between the clusters passes it, so it must outweigh the agents and the control plane on a busy node.
  resources: {requests: {cpu: 200m}}
  # The least with which no request of a sidecar fails.
  drainSeconds: 20
telemetry:
  enabled: true
  providers:
    jaeger: {protocol: zipkin, service: "observability/jaeger:9411"}
# For docs/tasks/global-dns.md, whose test has no time for a rollout.
globalDns:
  enabled: true
  zone: global.example.com
  nameServers: [ns-east.example.com, ns-west.example.com]
  namespaces: [demo]
  ttlSeconds: 1
  service: {type: ClusterIP}
