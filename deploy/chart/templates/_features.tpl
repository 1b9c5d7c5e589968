{{- /* A feature enables the features that it needs. Each template is "true" or empty. With --reuse-values, newer values can be absent. */}}

{{- define "isthmus.hasAmbient" -}}
{{- $ambient := .Values.ambient | default dict }}
{{- if or $ambient.enabled $ambient.waypoints $ambient.machines }}true{{ end }}
{{- end }}

{{- define "isthmus.hasSidecars" -}}
{{- if or .Values.sidecars.enabled .Values.sidecars.readSecrets .Values.ingress.enabled (include "isthmus.hasAmbient" .) }}true{{ end }}
{{- end }}

{{- /* Node proxies also filter UDP for the pods with a sidecar, which an init container cannot do. */}}
{{- define "isthmus.hasNodeProxies" -}}
{{- if or (include "isthmus.hasAmbient" .) (and (include "isthmus.hasSidecars" .) (eq .Values.sidecars.capture "node")) }}true{{ end }}
{{- end }}

{{- define "isthmus.hasCniPlugin" -}}
{{- if and (include "isthmus.hasAmbient" .) .Values.ambient.cni.enabled }}true{{ end }}
{{- end }}

{{- /* ambient.enabled is not enough: the permission to create Deployments gives access to Secrets. */}}
{{- define "isthmus.deploysEnvoys" -}}
{{- if or .Values.ingress.enabled (dig "ambient" "waypoints" false .Values.AsMap) }}true{{ end }}
{{- end }}

{{- define "isthmus.hasGlobalDns" -}}
{{- if and .Values.agent.enabled (dig "globalDns" "enabled" false .Values.AsMap) }}true{{ end }}
{{- end }}

{{- /* Whether the agent reads Secrets by name in all namespaces. */}}
{{- define "isthmus.readsAllSecrets" -}}
{{- if not (dig "secretNamespaces" list .Values.agent) }}true{{ end }}
{{- end }}
