//! What the archive keeps. The lists are words with spaces between them. A text that they do not
//! name is removed, so a new field cannot leak.

/// Fields in the `spec` of a custom resource. A text stays only if the list has each field on its
/// path.
pub(super) const CUSTOM_SPEC: &str = "\
    accessLogging action address addresses allowedRegions allowedRoutes appProtocol applyTo audiences authority backendRef backendRefs \
    caCertificateRefs certificateRefs clusters configPatches connectTimeout connectionPool consistentHash context credentialName \
    credentialNames delay delegate destination distribute egress endpoints exact exportTo failover failoverPriority fault filters fixedDelay \
    from gatewayClassName gateways group host hostname hostnames hosts http idleTimeout ingress ipBlocks ipFamilies ips issuer jwtRules \
    kind kinds limits listeners loadBalancer localityLbSetting location match matches method methods metrics mirror mirrors mode mtls name \
    namespace namespaces notHosts notIpBlocks notMethods notNamespaces notPaths notPorts notPrincipals notTrustDomains operation order outboundTrafficPolicy \
    outlierDetection parentRefs patch path paths perTryTimeout port portLevelSettings ports prefix presence principals protocol provider providers \
    regex remoteIpBlocks request requestMirror resolution retries retryOn rewrite route rules scope sectionName servers service \
    serviceAccount serviceAccounts services sessionAffinity simple sni sniHosts source subjectAltNames subset subsets targetRef targetRefs \
    tcp timeout timeouts tls to tracing trafficPolicy trustDomains type uri";

/// Fields of a custom resource with values of headers, parameters or claims. Only the `name` or
/// `key` of their entries stays.
pub(super) const ENTRY_LISTS: &str =
    "headers queryParams requestHeaderModifier responseHeaderModifier when";

/// Fields of built-in kinds, and the metadata and status of all kinds. A text stays only if the
/// list has each field on its path. `args`, `command`, the `value` of a variable and the
/// `httpHeaders` of a probe are not among them.
pub(super) const OBJECT: &str = "\
    accessModes acquireTime action add address addressType addresses affinity allocatable ancestorRef ancestors apiGroup apiVersion \
    appArmorProfile appProtocol architecture audience capabilities capacity cidr claimName cluster clusterIP clusterIPs clusters component \
    conditions configMap containerID containerRuntimeVersion containerStatuses containers controllerName creationTimestamp \
    currentRevision deletionTimestamp dnsPolicy drop effect egress emptyDir endpoints env eventTime except externalIPs externalName \
    externalTrafficPolicy fieldPath fieldRef finalizers finishedAt firstTimestamp forZones from generateName group hints holderIdentity host \
    hostIP hostIPs hostPath hostname httpGet image imageID imagePullPolicy imagePullSecrets ingress initContainerStatuses initContainers \
    internalTrafficPolicy involvedObject ip ipBlock ipFamilies ipFamilyPolicy ipMode items kernelVersion key kind kubeletVersion \
    labelSelector lastHeartbeatTime lastState lastTimestamp lastTransitionTime lastUpdateTime limits listeners livenessProbe loadBalancer \
    loadBalancerClass loadBalancerSourceRanges matchExpressions maxSurge maxUnavailable medium metadata minAvailable mountPath name namespace \
    namespaceSelector nodeAffinity nodeInfo nodeName nodeSelectorTerms operatingSystem operator osImage ownerReferences parentRef parents \
    path persistentVolumeClaim phase podAffinityTerm podAntiAffinity podCIDR podCIDRs podIP podIPs podSelector policyTypes port ports \
    preferredDuringSchedulingIgnoredDuringExecution priorityClassName projected protocol providerID qosClass readinessProbe reason renewTime \
    reportingComponent requests requiredDuringSchedulingIgnoredDuringExecution resourceVersion resources restartPolicy rollingUpdate running \
    scheme seccompProfile secret secretName sectionName securityContext serviceAccountName serviceAccountToken serviceName sessionAffinity \
    sizeLimit source sources spec startTime startedAt startupProbe state status storageClassName strategy supportedKinds taints targetPort \
    targetRef template terminated to tolerations topologyKey topologySpreadConstraints trafficDistribution type uid updateRevision \
    updateStrategy valueFrom values volumeClaimTemplates volumeMode volumeMounts volumeName volumes waiting whenUnsatisfiable zone";

/// Maps of labels, of quantities, or of settings by port, below listed fields. Their texts stay.
pub(super) const MAPS: &str =
    "labels matchLabels nodeSelector portLevelMtls selector sourceLabels workloadSelector";
/// The same only in [`OBJECT`].
pub(super) const OBJECT_MAPS: &str = "allocatable capacity limits requests";

/// The beginnings of the annotations whose values stay.
pub(super) const ANNOTATIONS: &str =
    "deployment.kubernetes.io/revision isthmus.dev/ meta.helm.sh/ prometheus.io/";

/// Fields of status pages, and of the reports of the CLI. They have maps by cluster or address, so
/// only the last field of a path counts.
pub(super) const PAGE: &str = "\
    action actor address ambient_pods_to_replace api because client cluster clusters clusterset commit conflicts external field file \
    gateway gateway_hosts gateways host id identity incoming instance kind leader listen mode mtls name namespace network next_command node \
    object only pods_without_sidecar ports protocol raft ready region relay relays role rotation scope server service severity signs standing standing_means state subject \
    trust_domain unmanaged version versions vip vips write_conflicts zone";
/// Maps of a page whose texts stay.
pub(super) const PAGE_MAPS: &str = "acked for gateway_hosts";

/// Fields of objects and pages that describe an error. They stay without what they quote.
pub(super) const MESSAGES: &str =
    "error last_error message problem problems reason server_unknown silent text why";

/// The beginnings of the lines of a metrics page.
pub(super) const METRICS: [&str; 6] = [
    "# EOF", "# HELP ", "# TYPE ", "# UNIT ", "isthmus_", "istio_",
];

/// The endings of the keys of a ConfigMap whose [`SETTINGS`] stay: the configuration files of the
/// components and of CoreDNS.
pub(super) const CONFIGURATION_FILES: &str = ".override .server .toml Corefile";

/// The first words of the lines of these files whose values stay.
pub(super) const SETTINGS: &str = "\
    address advertise_servers agent agent_ca agent_token_file ambient api api_listen cache capture_image cert cluster cluster_domain \
    clusterset cni dashboard data_dir egress_ports envoy_filter_namespaces fallthrough forward gateway_accounts gateway_service \
    hbone_listen health http_listen import internal_listen ip_families ipv4 ipv6 kubernetes lameduck listen loadbalance lock_dir machine_agent network \
    outbound_traffic_policy path_normalization pods priority_class private_gateways prometheus protocol proxy_image published_ports raft raft_listen region relays \
    reload root_namespaces semantics server_overrides servers service service_type token_file trust_domain trust_domain_aliases upstream webhook zone";

pub(super) fn has(list: &str, word: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}
