# Values of the Isthmus chart. One release connects one cluster. To run a federation server in the same cluster, install a
# second release with the agent and the east-west gateway disabled. Guide: docs/operations/helm.md.

# Name of this cluster: an RFC 1123 label, unique in the clusterset. Required by the agent.
cluster: ""
# Name of the clusterset, the same in all its clusters. Required.
clusterset: ""
# Network of the pods. Clusters with the same value reach the pods of each other's headless Services without a gateway.
# Default: a separate network.
network: ""
# Region of the cluster. Failover prefers clusters in the same region.
region: ""
# Zone of endpoints that have none.
zone: ""
# Whether clusters in other networks reach the pods of exported headless Services through the gateways. With false, their names resolve
# to the addresses of the pods.
podVips: true
# SPIFFE trust domain of the cluster. Default: <cluster>.<clusterset>. Another one needs `isthmus token create --trust-domain`, except with `isthmus install` and `join`.
trustDomain: ""
# DNS domain of the Services in this cluster.
clusterDomain: cluster.local
# The meaning of resources where Istio's differs: isthmus or istio. Changing it moves the pods of Istio Gateways.
# Reference: docs/reference/istio.md.
semantics: isthmus
# Federation servers (host:port), as reachable from pods of this cluster. Default: the api addresses in server.members.
servers: []
# The api address of the federation server in this cluster and namespace. The agent reaches it through the Service isthmus-server instead,
# because some load balancers drop connections from their own targets.
localServer: ""

# How other clusters reach this one. Guide: docs/tasks/nat.md.
connectivity:
  # Whether they can connect to its east-west gateways. false, as behind NAT: the gateways only dial out, and their Service is a
  # ClusterIP. Such a cluster still exports, but cannot run a federation server or be a relay.
  inbound: true
  # Whether the Service of the gateways has gateway.service.type also with inbound=false, for example for privateGateways.
  keepServiceType: false
  # Whether this cluster relays connections to the clusters that name it in their relays.
  relay: false
  # The clusters that may relay connections to this one, at most 8.
  relays: []
  # Addresses of the east-west gateways (ip:port) for the clusters with the same network. Other clusters use the normal addresses.
  privateGateways: []

# An HTTP proxy through which the agents and east-west gateways reach federation servers and other clusters, with CONNECT.
httpProxy:
  # http://HOST:PORT or http://USER:PASSWORD@HOST:PORT. The chart stores it in a Secret.
  url: ""
  # In place of url: a Secret with the URL in the key `url`. Restart the agents and gateways after a change.
  existingSecret: ""
  # Domains, IP addresses and CIDR ranges that bypass the proxy. The names of Services and the API server always do.
  noProxy: []

# How pods without a proxy reach imports. Guide: docs/tasks/imports.md.
imports:
  # Whether local clients connect directly to the local pods of all exports. Otherwise, only if a NetworkPolicy can select the pods,
  # or while the cluster has a policy of a CNI, such as a CiliumNetworkPolicy.
  direct: false
  # Whether pods without a proxy follow the trafficDistribution of an import.
  preferZone: true
  # The namespaces that the agent creates if another cluster exports a service of them, such as [shop, "team-*"]. It never deletes them.
  createNamespaces: []

exports:
  # Which objects can start exports with the label isthmus.dev/export=true. namespaces: only namespaces. services: also single Services,
  # so each user who may edit a Service can export it. off: none. Default: namespaces.
  byLabel: ""

# The site of the manual, for the links in alerts and dashboards. A published chart has its address.
manualUrl: ""

image:
  # The image with all binaries. `make images` builds it. A published chart names the published image.
  repository: isthmus
  # Default: the chart's appVersion.
  tag: ""
  # Pins the image, as in sha256:....
  digest: ""
  # Always, IfNotPresent or Never.
  pullPolicy: IfNotPresent
  # Names of Secrets for pulling images. Also create them in namespaces with sidecars or ingress gateways, and in nodeNamespace for
  # sidecars.capture=node.
  pullSecrets: []

# Whether the chart installs and upgrades the CRDs of an API group. They stay after an uninstall. The chart never replaces a CRD that
# has another owner.
crds:
  # FailoverPolicy and RateLimitPolicy.
  isthmus: true
  # ServiceExport and ServiceImport.
  multicluster: true
  # ClusterProperty.
  about: true
  # VirtualService, DestinationRule, Gateway, ServiceEntry, WorkloadEntry, WorkloadGroup and Sidecar.
  istioNetworking: true
  # AuthorizationPolicy, PeerAuthentication and RequestAuthentication.
  istioSecurity: true
  # Telemetry.
  istioTelemetry: true

# Labels for all objects.
commonLabels: {}
# Annotations for all pods.
podAnnotations: {}

# The namespace of the DaemonSets for ambient mode and sidecars.capture=node. It must exist and allow privileged pods. Its pods never join the
# mesh. Only cluster administrators may create pods in it.
nodeNamespace: kube-system
# The tolerations of these DaemonSets. Pods of the mesh do not start on a node without them.
nodeTolerations: [{operator: Exists}]
# Labels of the nodes on which they run. The same limit applies.
nodeSelector: {}

# The PriorityClass of agents, servers, east-west gateways, and the ingress gateways of root namespaces and ingress.gateways.
priorityClass:
  # Whether the chart creates it.
  create: true
  # Default: <release>-critical if it is created, otherwise none.
  name: ""

networkPolicy:
  # Creates NetworkPolicies that allow what the components need, and deny other incoming connections.
  enabled: false
  # Peers that may read metrics, such as Prometheus. Default: all.
  adminFrom: []
  # Address ranges of the nodes and their tunnels, which may reach the ports for imports besides pods. Default: all private ranges.
  nodeRanges: []

podMonitor:
  # Creates a PodMonitor for the Prometheus operator.
  enabled: false
  # Must match the podMonitorSelector of the Prometheus.
  labels: {}

alerts:
  # Creates a PrometheusRule with the alerts in deploy/alerts. Enable it in one release for each Prometheus.
  enabled: false
  # Must match the ruleSelector of the Prometheus.
  labels: {}

dashboards:
  # Creates a ConfigMap with the Grafana dashboards in deploy/dashboards.
  enabled: false
  # The labels by which the sidecar of Grafana finds it.
  labels: {grafana_dashboard: "1"}

# Log level: error, warn, info, debug, trace, or comma-separated target=level pairs.
logLevel: info
# Log format: text or json.
logFormat: json
# Listen address of all components: "0.0.0.0", or "[::]" for pods with IPv6 addresses.
listenAddress: "0.0.0.0"

server:
  # Runs a federation server in this cluster.
  enabled: false
  # Id of this server in `members`.
  id: 1
  # All initial servers; use the same list everywhere. id, api (host:port for agents), raft (host:port for other servers).
  members: []
  # Servers that were added later, in the same form. With these, a server that loses its data does not found a new group. A change
  # restarts nothing.
  addedMembers: []
  # 0 creates only the Service, so that the address of its load balancer is known before the first start.
  replicas: 1
  # True for a server that joins an existing group. It waits for `isthmus members add`.
  join: false
  # Set by `isthmus recover`. It selects a new data directory, in which the server waits for the rebuilt catalog.
  recovery: ""
  # The members of the clusterset and their grants, the same at all servers. A change restarts nothing. Guide: docs/operations/gitops.md.
  declared:
    # Raise it with each change. The servers apply only a higher generation than the last one.
    generation: 0
    # By cluster, for example west: {credentialSha256: ..., namespaces: [shop], logins: viewer}.
    clusters: {}
  # Only true is valid. It confirms that a drain without --fence leaves its cluster as the last resort. A clusterset whose drains are
  # fences with release 0.5 needs it during the upgrade.
  drainsAreLastResort: null
  # A cluster that was off for more days needs a join token. 0: no limit.
  maxOfflineDays: 0
  # What each cluster may publish: exports, their endpoints and bytes, and the rates of changes. Set the same at all servers. Above
  # memoryBytes, a server accepts no new exports and streams. 0: the default, which is in docs/operations/sizing.md.
  limits: {exports: 0, endpoints: 0, bytes: 0, changesPerSecond: 0, changesBurst: 0, bytesPerSecond: 0, streams: 0, memoryBytes: 0}
  # Server addresses (host:port) that agents receive. Default: the members' api addresses.
  advertise: []
  ca:
    # Secret with the clusterset's CA: ca.pem and ca-key.pem from `isthmus ca init`.
    secret: isthmus-clusterset-ca
    # Whether that Secret also has trusted.pem: CAs that are trusted but do not sign, during a rotation.
    trusted: false
    # Whether ca.pem is an intermediate CA from `isthmus ca server`, and issuer.pem the clusterset's CA, whose key stays offline.
    intermediate: false
    # An issuer of cert-manager that signs such an intermediate CA into that Secret. Its own certificate is the clusterset's CA, so
    # let it issue nothing else.
    issuerRef: {}
    # Lifetime of an intermediate CA from cert-manager.
    duration: 2160h
  # URL of a Grafana with the dashboards in deploy/dashboards. The dashboard of the servers links to it.
  grafanaUrl: ""
  # Address ranges for the VIPs of exported services. They must not overlap with networks that pods use. A clusterset keeps the
  # ranges of its first VIP.
  vips:
    # Default: 247.240.0.0/16.
    v4: ""
    # Default: fd69:7374:686d::/48.
    v6: ""
  service:
    # How agents and other servers reach this server: NodePort, LoadBalancer or ClusterIP.
    type: NodePort
    # Port of the load balancer for agents and operators, such as 443. The Service also keeps 7400.
    apiPort: 7400
    # Node port for agents and operators.
    apiNodePort: 30400
    # Node port for other servers.
    raftNodePort: 30401
    # Annotations of the Service.
    annotations: {}
    # The controller of the load balancer.
    loadBalancerClass: ""
    # Address ranges that may connect to the load balancer: those of all clusters and operators.
    loadBalancerSourceRanges: []
    # Local keeps the addresses of clients, so that each has its own share of the limits. Empty or Cluster: clients appear as the nodes.
    # With Local, a node port works only on the node of the server.
    externalTrafficPolicy: ""
  # Volume for the Raft log. It must outlive the pod.
  storage:
    # Size of the PersistentVolumeClaim.
    size: 1Gi
    # StorageClass. Default: the cluster's default.
    className: ""
  # Of the PodDisruptionBudget, which cannot count the servers in other clusters. Set 0 to block evictions while one of them is down.
  maxUnavailable: 1
  # CPU and memory of the container.
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 512Mi}
  # Labels of nodes on which the pods may run.
  nodeSelector: {}
  # Taints that the pods tolerate.
  tolerations: []
  # Replaces the default affinity, which spreads the pods over zones.
  affinity: {}
  # More labels for the pods.
  podLabels: {}
  # Replaces the default security context of the pods, which complies with the restricted pod security standard.
  podSecurityContext: {}
  # The same for the container.
  securityContext: {}
  # More environment variables for the container.
  extraEnv: []
  # More volumes for the pods.
  extraVolumes: []
  # Where the container mounts them.
  extraVolumeMounts: []

agent:
  # Runs the agent of this cluster.
  enabled: true
  # All replicas serve, and one of them also writes. Guide: docs/operations/availability.md.
  replicas: 2
  join:
    # Secret with the join token or the declared credential (key `token`), from `isthmus token create` or `isthmus gitops`. Required only for the
    # first start. Afterwards, the agent's identity is in the Secret `isthmus-agent`.
    secret: isthmus-join
  # The CA of this cluster. By default, the agent creates one. It follows changes of the Secret without failed requests.
  # Guide: docs/tasks/trust.md.
  ca:
    # Secret with the CA, in the namespace of the release.
    secret: ""
    # The keys of that Secret. istio: cert-chain.pem and ca-key.pem, as in Istio's cacerts. tls: tls.crt and tls.key.
    format: istio
    # An issuer of cert-manager, for example {kind: ClusterIssuer, name: vault}. The chart then creates a Certificate for the CA.
    issuerRef: {}
    # Lifetime of that Certificate. cert-manager renews it after two thirds.
    duration: 2160h
    # Whether that CA may sign only host names under svc and cluster.local, besides SPIFFE IDs. It needs cert-manager 1.17 or later.
    nameConstraints: true
  # Runs the agents in the network of their nodes, for an API server that cannot reach pods, as on EKS with an overlay network.
  # Guide: docs/tasks/sidecars.md.
  hostNetwork: false
  # Whether the agent writes ServiceImports, derived Services and conditions. If false, it only publishes exports, leaves the cluster's DNS
  # as it is, and has no right to write outside of its own state, unless a feature such as sidecars needs one.
  write: true
  # The only namespaces in which the agent reads Secrets, for sidecars.readSecrets, ingress.enabled and ambient.machines. They must
  # exist. Empty: all namespaces, including the one with the key of a federation server.
  secretNamespaces: []
  # Data directory. Secrets have a copy of the state, so emptyDir is enough.
  data:
    # emptyDir, pvc or hostPath. With pvc or hostPath, there is only one replica. For hostPath, the directory must be writable for user 65532, and the
    # namespace must not enforce the restricted pod security standard.
    kind: emptyDir
    # Size of the emptyDir or of the PersistentVolumeClaim.
    size: 1Gi
    # StorageClass for pvc. Default: the cluster's default.
    className: ""
    # Directory for hostPath.
    hostPath: /var/lib/isthmus-agent
  # East-west gateway addresses for other clusters: [{address: "ip:port"}]. Default: taken from the Service of the gateways.
  gateways: []
  # IP families of imported services: IPv4, IPv6. Default: those of this cluster's pods.
  ipFamilies: []
  # Lifetime of the certificates of proxies and gateways, in seconds. 0: one day.
  certificateSeconds: 0
  # Port range in which the east-west gateways listen for imported services.
  egressPorts: 16000-24999
  # The limits of each replica. Guide: docs/operations/sizing.md.
  limits:
    # Connected sidecars, gateways and node proxies. 0: one for each 192 KiB of the memory limit, and at least 4096.
    proxies: 0
    # Memory for the exports of all other clusters, in bytes. 0: half of the memory limit.
    importBytes: 0
    # Size of the compressed state that a new pod finds in Secrets. Each megabyte needs two Secrets.
    stateMegabytes: 4
  # CPU and memory of the container.
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 3Gi}
  # Labels of nodes on which the pods may run.
  nodeSelector: {}
  # Taints that the pods tolerate.
  tolerations: []
  # Replaces the default affinity, which spreads the pods over zones.
  affinity: {}
  # More labels for the pods.
  podLabels: {}
  # Replaces the default security context of the pods, which complies with the restricted pod security standard.
  podSecurityContext: {}
  # The same for the container.
  securityContext: {}
  # More environment variables for the container.
  extraEnv: []
  # More volumes for the pods.
  extraVolumes: []
  # Where the container mounts them.
  extraVolumeMounts: []

gateway:
  # Runs the east-west gateways of this cluster.
  enabled: true
  # Number of pods; with autoscaling, the minimum.
  replicas: 2
  autoscaling:
    # Creates a HorizontalPodAutoscaler. A gateway that it removes closes its connections after drainSeconds.
    enabled: false
    # Maximum number of pods.
    maxReplicas: 10
    # Target CPU use, in percent of the request.
    cpuPercent: 80
  service:
    # How other clusters reach the east-west gateways: LoadBalancer, NodePort, or ClusterIP if all clusters share one pod network.
    type: LoadBalancer
    # Port of the Service, such as 443.
    port: 15443
    # Node port for type NodePort. 0: chosen by Kubernetes.
    nodePort: 0
    # Annotations of the Service.
    annotations: {}
    # The controller of the load balancer.
    loadBalancerClass: ""
    # Address ranges that may connect to the load balancer.
    loadBalancerSourceRanges: []
    # Local keeps the addresses of clients, so that each has its own share of the limits. Empty or Cluster: clients appear as the nodes.
    externalTrafficPolicy: ""
  # Seconds that a rollout waits after a new gateway is ready, before it stops an old one. Set it to the time that the load balancer needs
  # to register a pod.
  minReadySeconds: 0
  # Seconds that a stopping gateway still accepts connections, while the agent removes it from the EndpointSlices of all imports.
  # That takes about a second for 300 imports. A load balancer must also deregister the pod in this time.
  preStopSeconds: 10
  # Seconds that a stopping gateway waits for its connections to end. Below 20, requests of sidecars can fail.
  drainSeconds: 30
  # Limit for open connections per gateway, separately for each direction.
  maxConnections: 10000
  # The same for connections from other clusters to each service port, and from each cluster: how many are open, and how many are
  # new in a second. 0: no limit. The limits of a relay apply to each source and destination; 0: 5000 open, and 1000 new in a second.
  # maxHandshakes limits the TLS handshakes of all clients; 0: 2048.
  limits: {serviceConnections: 0, serviceConnectionsPerSecond: 0, clusterConnections: 0, clusterConnectionsPerSecond: 0,
           relayConnections: 0, relayConnectionsPerSecond: 0, maxHandshakes: 0}
  # Whether a load balancer puts a PROXY protocol header (version 1 or 2) before each connection. Others are then refused.
  proxyProtocol: false
  # Address ranges that may send that header, as the gateway sees them. Other peers are refused. Required with proxyProtocol.
  proxyProtocolFrom: []
  # Address ranges that may use imports, besides the pods and nodes of this cluster.
  importsFrom: []
  # Whether proxies of other clusters can also connect with HBONE, at port 15008. East-west gateways do not need it.
  hbone: false
  # Which connections get a line of JSON in the gateway's log: off, errors or all.
  accessLog: errors
  # CPU and memory of the container.
  resources:
    requests: {cpu: 100m, memory: 64Mi}
    limits: {memory: 512Mi}
  # Labels of nodes on which the pods may run.
  nodeSelector: {}
  # Taints that the pods tolerate.
  tolerations: []
  # Replaces the default affinity, which spreads the pods over zones.
  affinity: {}
  # More labels for the pods.
  podLabels: {}
  # Replaces the default security context of the pods, which complies with the restricted pod security standard.
  podSecurityContext: {}
  # The same for the container.
  securityContext: {}
  # More environment variables for the container.
  extraEnv: []
  # More volumes for the pods.
  extraVolumes: []
  # Where the container mounts them.
  extraVolumeMounts: []

# Sidecars for pods: mTLS between them, and an identity for each workload. Namespaces opt in with the label
# isthmus.dev/inject=enabled. Guide: docs/tasks/sidecars.md.
sidecars:
  # Runs the webhook that adds sidecars. Ambient mode, ingress.enabled and sidecars.readSecrets imply it.
  enabled: false
  # Image with Envoy 1.40. CRI-O rejects a name without a registry.
  image: docker.io/envoyproxy/envoy:distroless-v1.40.2
  # CPU and memory of sidecars without annotations, as in a container. Default: requests of 50m
  # and 48Mi, limits of 2 and 512Mi. requests.cpu also replaces the default of ingress gateways and waypoints, 100m.
  resources: {}
  # What the applications of new pods see as the address of their clients. original: the client's. fixed: 169.254.15.6.
  clientAddress: fixed
  # What redirects the connections of a pod to its sidecar. pod: an init container of the pod, which needs NET_ADMIN. node: a
  # DaemonSet in nodeNamespace, so that pods comply with the restricted pod security standard. Node proxies then filter UDP for these pods.
  capture: pod
  # The image of that init container, which needs only nft. `make images` builds a small one, isthmus:VERSION-capture. Default: the
  # published small image, or `image` if image.repository, image.tag or image.digest is set.
  captureImage: ""
  # Whether the labels istio-injection=enabled and sidecar.istio.io/inject, and Istio's annotations of pods, mean the same
  # as those of Isthmus; with Istio's semantics also istio.io/rev. Remove Istio's own injection first.
  istio: false
  # Namespaces whose policies apply to the whole mesh, beside that of the release. For resources that were written for Istio:
  # [istio-system].
  rootNamespaces: []
  # Namespaces that may have EnvoyFilters, beside the root namespaces; "*" for all. A patch can bypass the policies of its pods.
  envoyFilterNamespaces: []
  # Trust domains whose workloads AuthorizationPolicies treat as the local ones with the same namespace and service account.
  trustDomainAliases: []
  # Whether the cluster.local name of a Service also reaches the clusters that export it. Local endpoints come first.
  clusterLocalFailover: false
  # Lets the agent read Secrets by name in all namespaces, for the credentialName of DestinationRules. ingress.enabled implies it.
  readSecrets: false
  # Whether pods with a sidecar or in ambient mode can connect to other destinations than Services and pods:
  # ALLOW_ANY or REGISTRY_ONLY.
  outboundTrafficPolicy: ALLOW_ANY
  # How all Envoys normalize paths, as in Istio: NONE, BASE, MERGE_SLASHES or DECODE_AND_MERGE_SLASHES. Empty: BASE at ingress
  # gateways, and with Istio's semantics also at sidecars and waypoints.
  pathNormalization: ""
  # Services that decide about requests, by the name in AuthorizationPolicies with the action CUSTOM. For example:
  #   opa: {service: "opa/opa:9191", protocol: grpc}
  # Reference: docs/reference/authorization-policy.md.
  authorizers: {}
  # The API server must reach this port of the agent. 0: 10250, which firewalls of managed clusters allow, or 15017 with agent.hostNetwork.
  webhookPort: 0

# Ambient mode (alpha): mTLS and an identity for pods without a sidecar. Namespaces opt in with the label
# isthmus.dev/dataplane-mode=ambient. Guide: docs/tasks/ambient.md.
ambient:
  # Runs the node proxy on each node. ambient.waypoints and ambient.machines imply it. Remove all labels before you disable it.
  enabled: false
  # Whether the labels istio.io/dataplane-mode and istio.io/use-waypoint apply too. Remove Istio's ambient mode first.
  istioLabel: false
  # Runs waypoints, and lets the agent create Deployments in all namespaces. In ambient mode, ingress.enabled implies it.
  waypoints: false
  # Lets virtual machines join. The east-west gateways then forward their connections to the agent, and the agent may read Secrets by name.
  machines: false
  # Like sidecars.clientAddress.
  clientAddress: original
  # How long a replaced node proxy serves its open connections.
  drainSeconds: 300
  # Maximum number of connections of one pod, for each direction.
  maxConnections: 20000
  # Whether the node proxy logs each connection when it ends.
  accessLog: false
  # Threads that forward connections.
  threads: 2
  # A CNI plugin holds pods after a reboot until their connections are redirected. It is active only while a node has pods that joined without a restart.
  cni:
    # Without it, replace pods after they have joined.
    enabled: true
    # The directory of the nodes with the CNI configuration.
    confDir: /etc/cni/net.d
    # The directory with the CNI plugins.
    binDir: /opt/cni/bin
  # CPU and memory of the node proxy. If it exceeds a memory limit, all ambient pods of its node lose their connections.
  resources: {requests: {cpu: 50m, memory: 64Mi}}

# Metrics, access logs and traces of sidecars and ingress gateways. Reference: docs/reference/telemetry.md.
telemetry:
  # New pods report Istio's standard metrics, and follow Telemetry resources. Restarts the east-west gateways. Requires sidecars, ambient mode or ingress gateways.
  enabled: false
  # Providers by their name in Telemetry resources, beside the built-in prometheus, envoy and envoy-json. For example:
  #   jaeger: {protocol: otlp-grpc, service: "observability/jaeger:4317"}
  providers: {}
  # The providers that apply unless a Telemetry names others.
  defaultProviders:
    # An empty list disables the standard metrics.
    metrics: [prometheus]
    # For example: [envoy].
    accessLogging: []
    # At most one.
    tracing: []

# Envoys for the Gateways of the Gateway API, whose GatewayClass is isthmus. Lets the agent create
# Deployments and read Secrets by name in all namespaces. Guide: docs/tasks/ingress.md.
ingress:
  # Runs Envoys for Gateways.
  enabled: false
  # Pods of a new ingress gateway. Afterwards, its Deployment can be scaled.
  replicas: 2
  # How clients reach an ingress gateway: LoadBalancer, NodePort or ClusterIP.
  serviceType: LoadBalancer
  # The ports of Istio Gateways that this Service has. Their other ports get a Service of type ClusterIP.
  publishedPorts: [80, 443]
  # Also creates the GatewayClass istio, once that of Istio is deleted.
  istioClass: false
  # How gateways learn the address of a client behind a load balancer.
  topology:
    # The number of proxies before a gateway that append to X-Forwarded-For.
    trustedProxies: 0
    # Whether each connection must begin with a PROXY protocol header.
    proxyProtocol: false
  # With the default semantics: the selectors for which the Istio Gateways of all namespaces share pods in the system namespace.
  # For other selectors, the pods run in the namespace of the Gateway.
  sharedSelectors: [{istio: ingressgateway}, {istio: egressgateway}]
  # With Istio's semantics: the gateways that the agent runs while an Istio Gateway selects them. Remove those that you run yourself.
  # Reference: docs/reference/istio-gateway.md.
  gateways:
    - name: istio-ingressgateway
      namespace: istio-system
      labels: {app: istio-ingressgateway, istio: ingressgateway}
    - name: istio-egressgateway
      namespace: istio-system
      labels: {app: istio-egressgateway, istio: egressgateway}
      topology: {trustedProxies: 0, proxyProtocol: false}
      parameters: {serviceType: ClusterIP}

dns:
  # How the cluster's DNS forwards names under clusterset.local to the agent. manage: the agent adds a stub zone to CoreDNS,
  # kube-dns or the DNS operator of OpenShift, and keeps it there; a hook removes it on uninstall. print: you add the zone;
  # the release notes show how. none: pods use only names under cluster.local, and a missing zone is not a problem.
  coredns: manage
  # The ClusterIP of the Service isthmus-dns, to add the zone before the installation. It cannot change later. Empty:
  # Kubernetes assigns it.
  clusterIP: ""
  # Whether the agent may and does restart the CoreDNS pods one by one. Otherwise, the zone takes effect at the next reload, within
  # two minutes.
  restart: false
  # DNS servers for all other names. Not needed behind a stub zone.
  upstream: []

# Guide: docs/tasks/access.md.
login:
  # For each of these clusters, creates the ClusterRole isthmus-operator-CLUSTER, whose users may drain only that cluster.
  operatorsOf: []

# Public names that the ingress gateways of several clusters serve. Guide: docs/tasks/global-dns.md.
globalDns:
  # Runs an authoritative name server of the zone, behind the Service isthmus-global-dns. Gateways also publish their hosts without
  # it.
  enabled: false
  # Number of its pods, which have no credentials. They have the node selector and the tolerations of the agents.
  replicas: 2
  # The zone that is delegated to the clusters, such as global.example.com.
  zone: ""
  # The names of all name servers of the zone, outside of it. The list is the same in all clusters.
  nameServers: []
  # The name of this cluster among them, for `isthmus dns delegation`. Empty: the one whose first label is CLUSTER or ends in -CLUSTER.
  nameServer: ""
  # A zone in which your ACME client can create records. `_acme-challenge.NAME.ZONE` is then an alias of `_acme-challenge.NAME.ACME_ZONE`.
  acmeZone: ""
  # The TTL of answers.
  ttlSeconds: 10
  # The maximum rate of UDP responses of one pod for each /24 or /56 network. 0: no limit.
  responsesPerSecond: 1000
  # The namespaces whose Gateways may publish global hosts, or ["*"] for all. The oldest Gateway gets a host, so list only trusted
  # namespaces.
  namespaces: []
  service:
    # LoadBalancer, NodePort or ClusterIP. A load balancer must support UDP.
    type: LoadBalancer
    # Gives TCP its own Service, isthmus-global-dns-tcp, for load balancers with one protocol. Both need the same address.
    separateTcp: false
    # The reserved address of the load balancer, where no annotation selects it.
    loadBalancerIP: ""
    # Annotations of the Service, for example to request a fixed address.
    annotations: {}
    # The implementation of the load balancer. Empty: the default of the cluster.
    loadBalancerClass: ""
    # Addresses that are routed to the nodes, instead of a load balancer.
    externalIPs: []
    # Local keeps the addresses of resolvers. With Cluster, all of them can share one rate limit.
    externalTrafficPolicy: Local
