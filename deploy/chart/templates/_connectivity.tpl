{{- /* NAT, relays and HTTP proxies. With --reuse-values, these values can be absent. */}}

{{- /* "true" or empty. */}}
{{- define "isthmus.hasInbound" -}}
{{- if dig "inbound" true (.Values.connectivity | default dict) }}true{{ end }}
{{- end }}

{{- /* Whether gateway.service applies: "true" or empty. */}}
{{- define "isthmus.exposesGateways" -}}
{{- if or (include "isthmus.hasInbound" .) (.Values.connectivity | default dict).keepServiceType }}true{{ end }}
{{- end }}

{{- /* The Secret with the URL of the HTTP proxy; empty without a proxy. */}}
{{- define "isthmus.proxySecret" -}}
{{- $proxy := .Values.httpProxy | default dict }}
{{- if $proxy.url }}isthmus-http-proxy{{ else }}{{ $proxy.existingSecret | default "" }}{{ end }}
{{- end }}

{{- /* Continues the environment of a container. The kubelet replaces $(KUBERNETES_SERVICE_HOST) by the address of the API server. */}}
{{- define "isthmus.proxyEnv" -}}
{{- with include "isthmus.proxySecret" . }}
{{- $local := list "localhost" "127.0.0.1" "::1" "$(KUBERNETES_SERVICE_HOST)" ".svc" (printf ".%s" ($.Values.clusterDomain | default "cluster.local")) ".clusterset.local" }}
{{- $proxy := dict "name" "HTTPS_PROXY" "valueFrom" (dict "secretKeyRef" (dict "name" . "key" "url")) }}
{{- $bypass := dict "name" "NO_PROXY" "value" (concat $local ($.Values.httpProxy.noProxy | default list) | join ",") }}
{{- toYaml (list $proxy $bypass) | nindent 12 }}
{{- end }}
{{- end }}

{{- /* Continues the annotations of a pod, so that another URL replaces it. derivePassword uses scrypt: readers of pods could guess the
password from a fast hash. */}}
{{- define "isthmus.proxyChecksum" -}}
{{- with (.Values.httpProxy | default dict).url }}
{{- printf "checksum/http-proxy: %q" (derivePassword 1 "basic" . $.Values.clusterset $.Values.cluster) | nindent 8 }}
{{- end }}
{{- end }}
