# Chart values for the kind lab.
image:
  repository: isthmus
  tag: kind
  # up.sh loads the images into the nodes.
  pullPolicy: Never
logFormat: text
gateway:
  # kind has no load balancers, so other clusters use the node's address.
  service: {type: NodePort}
  # Short, so that tests do not wait.
  drainSeconds: 5
dns:
  # Do not wait until CoreDNS reloads its configuration.
  restart: true
sidecars:
  enabled: true
  image: isthmus-envoy:kind
  captureImage: isthmus:kind-capture
  # Also for ingress gateways. A node with two cores has no room for many of them with their default.
  resources: {requests: {cpu: 10m}}
ingress:
  enabled: true
  istioClass: true
  # The conformance suite creates many Gateways.
  replicas: 1
  # kind has no load balancers. The lab routes these addresses through the node.
  serviceType: ClusterIP
