{{- if and .Values.agent.enabled (dig "ca" "issuerRef" "" .Values.agent) }}
{{- $domain := .Values.trustDomain | default (printf "%s.%s" .Values.cluster .Values.clusterset) }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: isthmus-cluster-ca
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
spec:
  isCA: true
  commonName: {{ printf "Isthmus CA of %s" $domain | trunc 64 | quote }}
  uris: ["spiffe://{{ $domain }}"]
  usages: [cert sign, crl sign]
  duration: {{ .Values.agent.ca.duration }}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  secretName: {{ include "isthmus.caSecret" . }}
  secretTemplate:
    labels: {app.kubernetes.io/part-of: isthmus}
  {{- if dig "nameConstraints" true .Values.agent.ca }}
  nameConstraints:
    critical: true
    permitted: {dnsDomains: [svc, cluster.local], emailAddresses: [invalid]}
    excluded: {ipRanges: [0.0.0.0/0, "::/0"]}
  {{- end }}
  issuerRef: {{- toYaml .Values.agent.ca.issuerRef | nindent 4 }}
{{- end }}
{{- if and .Values.server.enabled .Values.server.ca.issuerRef }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: isthmus-server
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
spec:
  isCA: true
  commonName: Isthmus CA of server {{ .Values.server.id }}
  uris: ["spiffe://{{ .Values.clusterset }}"]
  usages: [cert sign, crl sign]
  duration: {{ .Values.server.ca.duration | default "2160h" }}
  # With a new key, the revocation of one serial number is enough.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  secretName: {{ .Values.server.ca.secret }}
  secretTemplate:
    labels: {app.kubernetes.io/part-of: isthmus}
  issuerRef: {{- toYaml .Values.server.ca.issuerRef | nindent 4 }}
{{- end }}
