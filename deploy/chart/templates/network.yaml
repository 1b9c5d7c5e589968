{{- /* Allows what a component needs, and denies other incoming connections. Arguments: the root context, the component, the ports
for all clients, and the port of probes and metrics. Outgoing connections go to any pod, cluster or JWKS endpoint. */}}
{{- define "isthmus.networkPolicy" }}
{{- $root := index . 0 }}{{- $name := index . 1 }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  namespace: {{ $root.Release.Namespace }}
  labels:
    {{- include "isthmus.labels" $root | nindent 4 }}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: {{ $name }}}}
  policyTypes: [Ingress, Egress]
  egress: [{}]
  ingress:
    - from: [{podSelector: {matchLabels: {app.kubernetes.io/name: isthmus-agent}}}]
    - ports: {{ toJson (index . 2) }}
    {{- if eq $name "isthmus-gateway" }}
    - {from: [{namespaceSelector: {}}], ports: [{port: 15444}]}
    {{- $range := splitList "-" $root.Values.agent.egressPorts }}
    {{- $imports := dict "port" (int (first $range)) "endPort" (int (last $range)) }}
    {{- $nodes := $root.Values.networkPolicy.nodeRanges | default (list "10.0.0.0/8" "172.16.0.0/12" "192.168.0.0/16" "100.64.0.0/10" "fc00::/7") }}
    - ports: {{ toJson (list $imports (merge (dict "protocol" "UDP") $imports)) }}
      from:
        - namespaceSelector: {}
        {{- range concat $nodes ($root.Values.gateway.importsFrom | default list) }}
        - ipBlock: {cidr: {{ quote . }}}
        {{- end }}
    {{- end }}
    {{- if and (eq $name "isthmus-agent") (include "isthmus.hasGlobalDns" $root) }}
    - {from: [{podSelector: {matchLabels: {app.kubernetes.io/name: isthmus-global-dns}}}], ports: [{port: http}]}
    {{- end }}
    - ports: [{port: http}]
      {{- with $root.Values.networkPolicy.adminFrom }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
{{- if dig "networkPolicy" "enabled" false .Values.AsMap }}
{{- if .Values.agent.enabled }}
{{- $adminFrom := .Values.networkPolicy.adminFrom }}
{{- if and .Values.agent.hostNetwork $adminFrom (not (contains "ipBlock" (toJson $adminFrom))) }}
{{- fail "with agent.hostNetwork, agents probe the east-west gateways from their nodes: add an ipBlock with the nodes to networkPolicy.adminFrom" }}
{{- end }}
{{- $ports := list (dict "port" 15012) (dict "port" 15053) (dict "port" 15053 "protocol" "UDP") (dict "port" "webhook") }}
{{- if dig "ambient" "machines" false .Values.AsMap }}
{{- $ports = append $ports (dict "port" 15016) }}
{{- end }}
{{- $dnsPorts := list (dict "port" 15054) (dict "port" 15054 "protocol" "UDP") }}
{{- if include "isthmus.hasGlobalDns" . }}
{{- include "isthmus.networkPolicy" (list . "isthmus-global-dns" $dnsPorts) }}
{{- end }}
{{- include "isthmus.networkPolicy" (list . "isthmus-agent" $ports) }}
{{- end }}
{{- if .Values.gateway.enabled }}
{{- $ports := list (dict "port" 15443) (dict "port" 15008) }}
{{- include "isthmus.networkPolicy" (list . "isthmus-gateway" $ports) }}
{{- end }}
{{- if .Values.server.enabled }}
{{- include "isthmus.networkPolicy" (list . "isthmus-server" (list (dict "port" 7400) (dict "port" 7401) (dict "port" 7403))) }}
{{- end }}
{{- end }}
