{{- /* A restarting pod of release 0.5 reads this file during an upgrade, and takes an absent key for an unsafe default. So the file also has
the defaults of this release, and the keys addresses and login_api_group. */}}
{{- define "isthmus.agentToml" -}}
cluster = {{ .Values.cluster | toJson }}
clusterset = {{ .Values.clusterset | toJson }}
{{- with .Values.network }}
network = {{ toJson . }}
{{- end }}
{{- with .Values.region }}
region = {{ toJson . }}
{{- end }}
pod_vips = {{ dig "podVips" true .Values.AsMap }}
{{- with .Values.zone }}
zone = {{ toJson . }}
{{- end }}
{{- with .Values.trustDomain }}
trust_domain = {{ toJson . }}
{{- end }}
{{- if ne (.Values.clusterDomain | default "cluster.local") "cluster.local" }}
cluster_domain = {{ toJson .Values.clusterDomain }}
{{- end }}
{{- with .Values.agent.ipFamilies }}
ip_families = {{ toJson . }}
{{- end }}
data_dir = "/var/lib/isthmus/agent"

[join]
servers = {{ include "isthmus.servers" . }}
{{- with .Values.localServer }}
server_overrides = { {{ toJson . }} = "isthmus-server.{{ $.Release.Namespace }}.svc:7400" }
{{- end }}
token_file = "/etc/isthmus/join/token"
recovery_file = "/etc/isthmus/recovery/ca"

[source.kubernetes]
gateway_service = "isthmus-gateway"
write = {{ .Values.agent.write }}
{{- $imports := .Values.imports | default dict }}
imports = { addresses = "clusterIP", direct = {{ dig "direct" false $imports }}, prefer_zone = {{ dig "preferZone" true $imports }}
{{- with dig "createNamespaces" list $imports }}, create_namespaces = {{ toJson . }}{{ end }} }
export_by_label = {{ include "isthmus.exportByLabel" . | quote }}
login_api_group = "login.isthmus.dev"
{{- if and (eq .Values.dns.coredns "manage") .Values.agent.write }}
manage_coredns = true
restart_coredns = {{ .Values.dns.restart }}
{{- else if ne .Values.dns.coredns "print" }}
check_dns = false
{{- end }}

{{ if or .Values.agent.certificateSeconds (include "isthmus.caSecret" .) -}}
[ca]
{{- with .Values.agent.certificateSeconds }}
leaf_seconds = {{ int . }}
{{- end }}
{{- if include "isthmus.caSecret" . }}
{{- $isTls := or .Values.agent.ca.issuerRef (eq (.Values.agent.ca.format | default "") "tls") }}
cert = "/etc/isthmus/ca/{{ if $isTls }}tls.crt{{ else }}cert-chain.pem{{ end }}"
key = "/etc/isthmus/ca/{{ if $isTls }}tls.key{{ else }}ca-key.pem{{ end }}"
{{- if and .Values.agent.ca.issuerRef (dig "nameConstraints" true .Values.agent.ca) }}
expect_name_constraints = true
{{- end }}
{{- end }}

{{ end -}}
[replicas]
listen = "{{ .Values.listenAddress }}:15013"

[control]
listen = "{{ .Values.listenAddress }}:15012"
gateway_accounts = ["{{ .Release.Namespace }}/isthmus-gateway"]

{{- if include "isthmus.hasSidecars" . }}

[sidecars]
proxy_image = {{ .Values.sidecars.image | toJson }}
{{- if eq .Values.sidecars.capture "pod" }}
capture_image = {{ include "isthmus.captureImage" . | toJson }}
{{- end }}
{{- with .Values.image.pullSecrets }}
pull_secrets = {{ toJson . }}
{{- end }}
{{- range $kind, $amounts := .Values.sidecars.resources }}
{{- range $name, $amount := $amounts }}
resources.{{ $kind }}.{{ $name }} = {{ toString $amount | toJson }}
{{- end }}
{{- end }}
client_address = {{ .Values.sidecars.clientAddress | default "fixed" | toJson }}
{{- if .Values.sidecars.istio }}
istio_annotations = true
{{- end }}
{{- with .Values.sidecars.rootNamespaces }}
root_namespaces = {{ toJson . }}
{{- end }}
{{- if eq (toString .Values.semantics) "istio" }}
semantics = "istio"
{{- end }}
{{- range $key, $value := pick .Values.sidecars "envoyFilterNamespaces" "trustDomainAliases" "clusterLocalFailover" "readSecrets" }}
{{- if $value }}
{{ snakecase $key }} = {{ toJson $value }}
{{- end }}
{{- end }}
{{- if ne (include "isthmus.nodeNamespace" .) "kube-system" }}
node_namespace = {{ include "isthmus.nodeNamespace" . | toJson }}
{{- end }}
outbound_traffic_policy = {{ .Values.sidecars.outboundTrafficPolicy | toJson }}
{{- with .Values.sidecars.pathNormalization }}
path_normalization = {{ toJson . }}
{{- end }}
webhook = "{{ .Values.listenAddress }}:{{ include "isthmus.webhookPort" . }}"
{{- if include "isthmus.hasAmbient" . }}
ambient = { image = {{ include "isthmus.image" . | toJson }}, istio_label = {{ .Values.ambient.istioLabel }}
{{- if dig "ambient" "machines" false .Values.AsMap }}, machines = "{{ .Values.listenAddress }}:15016"{{ end }} }
{{- end }}
{{- if include "isthmus.deploysEnvoys" . }}

[sidecars.ingress]
{{- if not .Values.ingress.enabled }}
enabled = false
{{- end }}
service_type = {{ .Values.ingress.serviceType | toJson }}
replicas = {{ dig "replicas" 1 .Values.ingress }}
{{- with include "isthmus.priorityClass" . }}
priority_class = {{ toJson . }}
{{- end }}
{{- if .Values.ingress.istioClass }}
istio_class = true
{{- end }}
{{- if include "isthmus.hasAmbient" . }}
waypoints = true
{{- end }}
{{- range $key, $value := .Values.ingress.topology }}
{{- if $value }}
topology.{{ snakecase $key }} = {{ toJson $value }}
{{- end }}
{{- end }}
{{- if eq (toString .Values.semantics) "istio" }}
gateways = {{ include "isthmus.inlineToml" (list "" (.Values.ingress.gateways | default list)) }}
{{- end }}
{{- $defaultSelectors := list (dict "istio" "ingressgateway") (dict "istio" "egressgateway") }}
{{- if and (hasKey .Values.ingress "sharedSelectors") (ne (toJson .Values.ingress.sharedSelectors) (toJson $defaultSelectors)) }}
shared_selectors = [{{ range .Values.ingress.sharedSelectors }}{{ include "isthmus.inlineToml" (list "labels" .) }}, {{ end }}]
{{- end }}
{{- if hasKey .Values.ingress "publishedPorts" }}
published_ports = {{ toJson .Values.ingress.publishedPorts }}
{{- end }}
{{- end }}
{{- range $name, $authorizer := .Values.sidecars.authorizers }}

[sidecars.authorizers.{{ $name | toJson }}]
{{- range $key, $value := omit $authorizer "addedHeaders" }}
{{ snakecase $key }} = {{ toJson $value }}
{{- end }}
{{- range $header, $value := $authorizer.addedHeaders }}
added_headers.{{ $header | toJson }} = {{ toJson $value }}
{{- end }}
{{- end }}
{{- if dig "telemetry" "enabled" false .Values.AsMap }}

[sidecars.telemetry.default_providers]
{{- range $kind, $names := .Values.telemetry.defaultProviders }}
{{ snakecase $kind }} = {{ toJson $names }}
{{- end }}
{{- range $name, $provider := .Values.telemetry.providers }}

[sidecars.telemetry.providers.{{ $name | toJson }}]
{{- range $key, $value := omit $provider "fields" }}
{{ $key }} = {{ toJson $value }}
{{- end }}
{{- range $field, $value := $provider.fields }}
fields.{{ $field | toJson }} = {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

[connectivity]
{{- $connectivity := .Values.connectivity | default dict }}
{{- if not (include "isthmus.hasInbound" .) }}
inbound = false
{{- end }}
{{- if $connectivity.relay }}
relay = true
{{- end }}
{{- /* One list can serve all clusters. */}}
{{- with without ($connectivity.relays | default list) .Values.cluster }}
relays = {{ toJson . }}
{{- end }}
{{- with $connectivity.privateGateways }}
private_gateways = {{ toJson . }}
{{- end }}
{{- if .Values.gateway.enabled }}
internal_port = 15444
{{- end }}
{{- if include "isthmus.proxySecret" . }}
http_proxy = true
{{- end }}

[gateway]
egress_ports = {{ .Values.agent.egressPorts | toJson }}

[dns]
listen = "{{ .Values.listenAddress }}:15053"
upstream = {{ toJson .Values.dns.upstream }}
{{- $globalDns := .Values.globalDns | default dict }}
{{- if $globalDns.enabled }}

[global_dns]
listen = "{{ .Values.listenAddress }}:15054"
{{- with $globalDns.acmeZone }}
acme_zone = {{ toJson . }}
{{- end }}
{{- range $key, $value := pick $globalDns "zone" "nameServers" "ttlSeconds" "responsesPerSecond" }}
{{ snakecase $key }} = {{ toJson $value }}
{{- end }}
{{- end }}
{{- if $globalDns.namespaces }}

[global_hosts]
namespaces = {{ toJson $globalDns.namespaces }}
{{- end }}

[http]
listen = "{{ .Values.listenAddress }}:15014"
{{- range .Values.agent.gateways }}

[[gateways]]
address = {{ .address | toJson }}
{{- with .zone }}
zone = {{ toJson . }}
{{- end }}
{{- with .weight }}
weight = {{ . }}
{{- end }}
{{- end }}
{{- end }}

{{- /* A value as inline TOML; the argument is its key and the value. Keys become snake case, except those of labels and annotations. */}}
{{- define "isthmus.inlineToml" }}
{{- $value := last . }}
{{- $parts := list }}
{{- if kindIs "map" $value }}
{{- $isLiteral := has (first .) (list "labels" "nodeSelector" "serviceAnnotations") }}
{{- range $key, $inner := $value }}
{{- $parts = append $parts (printf "%s = %s" (ternary (toJson $key) (snakecase $key) $isLiteral) (include "isthmus.inlineToml" (list $key $inner))) }}
{{- end }}
{{- printf "{%s}" (join ", " $parts) }}
{{- else if kindIs "slice" $value }}
{{- range $value }}
{{- $parts = append $parts (include "isthmus.inlineToml" (list "" .)) }}
{{- end }}
{{- printf "[%s]" (join ", " $parts) }}
{{- else }}
{{- toJson $value }}
{{- end }}
{{- end }}

{{- /* YAML reads an unquoted off as false. */}}
{{- define "isthmus.exportByLabel" -}}
{{- $value := toString (dig "exports" "byLabel" "" .Values.AsMap) }}
{{- if or (not .Values.agent.write) (eq $value "false") }}off{{ else }}{{ $value | default "namespaces" }}{{ end }}
{{- end }}
