# The options for pods, monitoring and network policy, and a CA from cert-manager.
cluster: east
clusterset: lab
clusterDomain: corp.example
localServer: lb.example:7400
image:
  digest: sha256:0000000000000000000000000000000000000000000000000000000000000000
  pullSecrets: [registry]
connectivity: {relay: true}
httpProxy: {existingSecret: proxy}
commonLabels: {team: platform}
networkPolicy:
  enabled: true
  adminFrom: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
podMonitor: {enabled: true}
alerts: {enabled: true, labels: {release: prometheus}}
dashboards: {enabled: true}
sidecars:
  enabled: true
  resources: {requests: {cpu: 50m}, limits: {cpu: 1, memory: 256Mi}}
gateway:
  <<: &pods
    podLabels: {tier: mesh}
    affinity:
      nodeAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms: [{matchExpressions: [{key: mesh, operator: Exists}]}]
    podSecurityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
    securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
    extraEnv: [{name: SSL_CERT_DIR, value: /etc/roots}]
    extraVolumes: [{name: roots, configMap: {name: roots}}]
    extraVolumeMounts: [{name: roots, mountPath: /etc/roots}]
  autoscaling: {enabled: true}
  service: {port: 443}
  limits: {relayConnections: 100}
agent:
  <<: *pods
  ca: {issuerRef: {kind: ClusterIssuer, name: vault}}
server:
  <<: *pods
  enabled: true
  service: {type: LoadBalancer, apiPort: 443}
  members: [{id: 1, api: "192.0.2.1:30400", raft: "192.0.2.1:30401"}]
  addedMembers: [{id: 2, api: "192.0.2.2:30400", raft: "192.0.2.2:30401"}]
