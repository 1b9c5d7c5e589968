{{- $connectivity := .Values.connectivity | default dict }}
{{- $proxy := .Values.httpProxy | default dict }}
{{- if not (include "isthmus.hasInbound" .) }}
{{- if or .Values.server.enabled (lookup "apps/v1" "StatefulSet" .Release.Namespace "isthmus-server") }}
{{- fail "a cluster with connectivity.inbound=false cannot run a federation server, which all clusters must reach: run the server in another cluster, or set connectivity.inbound=true" }}
{{- end }}
{{- end }}
{{- if and .Values.agent.enabled $connectivity.relay (not (and .Values.gateway.enabled (include "isthmus.hasInbound" .))) }}
{{- fail "a relay needs east-west gateways that other clusters reach: set connectivity.relay=false, or connectivity.inbound and gateway.enabled to true" }}
{{- end }}
{{- if and $proxy.url (or .Values.agent.enabled .Values.gateway.enabled) }}
{{- if $proxy.existingSecret }}
{{- fail "httpProxy.url and httpProxy.existingSecret are both set: set one of them to an empty string" }}
{{- end }}
{{- /* Not in the schema, whose errors would print the password. */}}
{{- if not (regexMatch "^http://([^\\s]*@)?[^\\s/@]+/?$" $proxy.url) }}
{{- fail "httpProxy.url is invalid: write it as http://HOST:PORT or http://USER:PASSWORD@HOST:PORT" }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: isthmus-http-proxy
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
data:
  url: {{ b64enc $proxy.url }}
{{- end }}
