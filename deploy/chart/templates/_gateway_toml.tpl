{{- define "isthmus.gatewayToml" -}}
agent = "https://isthmus-agent.{{ .Release.Namespace }}.svc:15012"
agent_ca = "/etc/isthmus/ca/ca.pem"
agent_token_file = "/var/run/secrets/tokens/isthmus-agent"
data_dir = "/var/lib/isthmus/gateway"
listen = "{{ .Values.listenAddress }}:15443"
internal_listen = "{{ .Values.listenAddress }}:15444"
{{- if .Values.gateway.proxyProtocol }}
{{- if not .Values.gateway.proxyProtocolFrom }}
{{- fail "gateway.proxyProtocol lets a peer name any source: set gateway.proxyProtocolFrom to the address ranges of the load balancer, for example --set 'gateway.proxyProtocolFrom={10.0.0.0/24}'" }}
{{- end }}
proxy_protocol = true
proxy_protocol_from = {{ toJson .Values.gateway.proxyProtocolFrom }}
{{- end }}
{{- if .Values.gateway.hbone }}
hbone_listen = "{{ .Values.listenAddress }}:15008"
{{- end }}
http_listen = "{{ .Values.listenAddress }}:15020"
{{- if dig "telemetry" "enabled" false .Values.AsMap }}
standard_metrics = true
{{- end }}
{{- /* YAML reads an unquoted off as false. */}}
access_log = {{ dig "accessLog" "errors" .Values.gateway | default "off" | quote }}
{{- if dig "ambient" "machines" false .Values.AsMap }}
machine_agent = "isthmus-agent.{{ .Release.Namespace }}.svc:15016"
{{- end }}
{{- with .Values.gateway.importsFrom }}

[egress]
allow_from = {{ toJson . }}
{{- end }}

[limits]
max_connections = {{ int .Values.gateway.maxConnections }}
{{- range $key, $value := .Values.gateway.limits }}
{{- if $value }}
{{ snakecase $key }} = {{ int $value }}
{{- end }}
{{- end }}
{{- end }}
