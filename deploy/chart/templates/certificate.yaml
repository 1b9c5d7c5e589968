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
  issuerRef: {{- toYaml .Values.agent.ca.issuerRef | nindent 4 }}
{{- end }}
