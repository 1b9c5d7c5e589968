{{- if include "isthmus.hasGlobalDns" . }}
{{- $dns := .Values.globalDns }}{{- $service := $dns.service | default dict }}
{{- if not (and $dns.zone $dns.nameServers) }}
{{- fail "globalDns.enabled requires globalDns.zone and globalDns.nameServers" }}
{{- end }}
{{- range $dns.nameServers }}
{{- if hasSuffix (printf ".%s" $dns.zone) (printf ".%s" .) }}
{{- fail (printf "globalDns.nameServers: %s is in the zone %s: choose a name outside of it" . $dns.zone) }}
{{- end }}
{{- end }}
{{- if hasSuffix (printf ".%s" $dns.zone) (printf ".%s" ($dns.acmeZone | default "")) }}
{{- fail "globalDns.acmeZone is in globalDns.zone: choose a zone that your ACME client can change" }}
{{- end }}
{{- $annotations := dict "isthmus.dev/zone" $dns.zone "isthmus.dev/name-servers" (join "," $dns.nameServers) }}
{{- with $dns.nameServer }}
{{- if not (has . $dns.nameServers) }}{{- fail "globalDns.nameServer must be one of globalDns.nameServers" }}{{- end }}
{{- $_ := set $annotations "isthmus.dev/name-server" . }}
{{- end }}
{{- $type := $service.type | default "LoadBalancer" }}
{{- $udp := dict "name" "dns" "port" 53 "targetPort" "global-dns" "protocol" "UDP" }}
{{- $tcp := dict "name" "dns-tcp" "port" 53 "targetPort" "global-dns-tcp" "protocol" "TCP" }}
{{- $services := dict "isthmus-global-dns" (list $udp $tcp) }}
{{- if $service.separateTcp }}
{{- $services = dict "isthmus-global-dns" (list $udp) "isthmus-global-dns-tcp" (list $tcp) }}
{{- end }}
{{- range $name, $ports := $services }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "isthmus.labels" $ | nindent 4 }}
  annotations:
    {{- merge $annotations ($service.annotations | default dict) | toYaml | nindent 4 }}
spec:
  type: {{ $type }}
  {{- include "isthmus.ipFamilyPolicy" $ }}
  {{- if eq $type "LoadBalancer" }}
  {{- range $key, $value := pick $service "loadBalancerClass" "loadBalancerIP" }}
  {{- if $value }}
  {{ $key }}: {{ quote $value }}
  {{- end }}
  {{- end }}
  {{- end }}
  {{- with $service.externalIPs }}
  externalIPs: {{ toJson . }}
  {{- end }}
  {{- if or (ne $type "ClusterIP") $service.externalIPs }}
  externalTrafficPolicy: {{ $service.externalTrafficPolicy | default "Local" }}
  {{- end }}
  selector:
    app.kubernetes.io/name: isthmus-global-dns
  ports: {{ toJson $ports }}
{{- end }}
{{- end }}
