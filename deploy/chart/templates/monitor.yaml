{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
    {{- with .Values.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- if include "isthmus.hasNodeProxies" . }}
  namespaceSelector: {matchNames: [{{ .Release.Namespace }}, {{ include "isthmus.nodeNamespace" . }}]}
  {{- end }}
  selector:
    matchLabels:
      app.kubernetes.io/part-of: isthmus
      app.kubernetes.io/instance: {{ .Release.Name }}
  podMetricsEndpoints:
    - port: http
      relabelings:
        - {sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
        {{- if .Values.cluster }}
        # Not for servers, whose metrics have their own `cluster` label.
        - sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_name]
          regex: isthmus-(agent|gateway|node|global-dns)
          targetLabel: cluster
          replacement: {{ .Values.cluster | quote }}
        {{- end }}
{{- if and .Values.cluster (dig "telemetry" "enabled" false .Values.AsMap) }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}-proxies
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
    {{- include "isthmus.more" (list .Values.podMonitor.labels 4) }}
spec:
  # The name of the port selects sidecars and ingress gateways.
  namespaceSelector: {any: true}
  selector: {}
  podMetricsEndpoints:
    - port: isthmus-metrics
      relabelings:
        - {targetLabel: cluster, replacement: {{ .Values.cluster | quote }}}
{{- end }}
{{- end }}
{{- if dig "alerts" "enabled" false .Values.AsMap }}
{{- $groups := list }}
{{- range $path, $_ := .Files.Glob "files/alerts/*.yaml" }}
{{- $groups = concat $groups ($.Files.Get $path | fromYaml).groups }}
{{- end }}
{{- if .Values.manualUrl }}
{{- range $groups }}
{{- range .rules }}
{{- with .annotations }}
{{- $_ := set . "runbook_url" (include "isthmus.withLinks" (list $ .runbook)) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
    {{- include "isthmus.more" (list .Values.alerts.labels 4) }}
spec:
  groups: {{- toYaml $groups | nindent 4 }}
{{- end }}
{{- if dig "dashboards" "enabled" false .Values.AsMap }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-dashboards
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
    {{- include "isthmus.more" (list .Values.dashboards.labels 4) }}
data:
  {{- range $path, $_ := .Files.Glob "files/dashboards/*.json" }}
  isthmus-{{ base $path }}: {{ include "isthmus.withLinks" (list $ ($.Files.Get $path)) | toJson }}
  {{- end }}
{{- end }}
