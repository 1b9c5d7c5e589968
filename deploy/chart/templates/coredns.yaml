{{- /* A hook that removes the stub zone from CoreDNS after the release is deleted. The agent would restore it, but then has no
permissions any more. Its own objects exist only during the hook. */}}
{{- define "isthmus.corednsHook" }}
  annotations:
    helm.sh/hook: post-delete
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
{{- end }}
{{- if and .Values.agent.enabled (eq .Values.dns.coredns "manage") }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: isthmus-coredns
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
{{- include "isthmus.corednsHook" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: isthmus-coredns
  namespace: kube-system
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
{{- include "isthmus.corednsHook" . }}
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [coredns, coredns-custom, node-local-dns], verbs: [get, patch]}
  - {apiGroups: [apps], resources: [deployments], resourceNames: [coredns], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: isthmus-coredns
  namespace: kube-system
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
{{- include "isthmus.corednsHook" . }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: isthmus-coredns}
subjects:
  - {kind: ServiceAccount, name: isthmus-coredns, namespace: {{ .Release.Namespace }}}
{{- if dig "networkPolicy" "enabled" false .Values.AsMap }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: isthmus-coredns
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
{{- include "isthmus.corednsHook" . }}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: isthmus-coredns}}
  policyTypes: [Ingress, Egress]
  egress: [{}]
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: isthmus-coredns-remove
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-delete
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
spec:
  backoffLimit: 2
  activeDeadlineSeconds: 60
  template:
    metadata:
      labels:
        app.kubernetes.io/name: isthmus-coredns
        {{- include "isthmus.labels" . | nindent 8 }}
    spec:
      serviceAccountName: isthmus-coredns
      enableServiceLinks: false
      restartPolicy: OnFailure
      {{- with include "isthmus.pullSecrets" . }}
      imagePullSecrets: {{- . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "isthmus.podSecurity" .Values.agent | nindent 8 }}
      containers:
        - name: coredns
          image: {{ include "isthmus.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/local/bin/isthmus-agent, coredns, remove{{ if .Values.dns.restart }}, --restart{{ end }}]
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {memory: 64Mi}
          securityContext:
            {{- include "isthmus.containerSecurity" .Values.agent | nindent 12 }}
      {{- with .Values.agent.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.agent.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
