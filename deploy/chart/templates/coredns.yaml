{{- /* The agent's permissions for the cluster's DNS, and a hook that removes the stub zone and the failover endpoints after the release is deleted. The agent
would restore them, but then has no permissions any more. The objects of the hook exist only while it runs. */}}
{{- define "isthmus.corednsHook" }}
  annotations:
    helm.sh/hook: post-delete
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
{{- end }}
{{- /* Arguments: the root context, the service account, and the name of the ClusterRole. The rule for OpenShift has no effect
on other platforms. */}}
{{- define "isthmus.dnsRoles" }}
{{- $root := index . 0 }}{{- $account := index . 1 }}
{{- $isHook := eq $account "isthmus-coredns" }}
{{- $managesDns := eq $root.Values.dns.coredns "manage" }}
{{- $roles := dict "ClusterRole" (index . 2) }}
{{- if $managesDns }}{{- $_ := set $roles "Role" $account }}{{- end }}
{{- range $kind, $name := $roles }}
{{- range $suffix := list "" "Binding" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}{{ $suffix }}
metadata:
  name: {{ $name }}
  {{- if eq $kind "Role" }}
  namespace: kube-system
  {{- end }}
  labels:
    {{- include "isthmus.labels" $root | nindent 4 }}
{{- if $isHook }}
{{- include "isthmus.corednsHook" $root }}
{{- end }}
{{- if $suffix }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ $kind }}, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $account }}, namespace: {{ $root.Release.Namespace }}}
{{- else if eq $kind "ClusterRole" }}
rules:
  {{- if $managesDns }}
  - {apiGroups: [operator.openshift.io], resources: [dnses], resourceNames: [default], verbs: [get, patch]}
  {{- end }}
  {{- if $isHook }}
  - {apiGroups: [apps], resources: [deployments], resourceNames: [isthmus-agent], verbs: [get]}
  {{- if $root.Values.agent.write }}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, delete]}
  {{- end }}
  {{- end }}
{{- else }}
rules:
  {{- if not $isHook }}
  - {apiGroups: [""], resources: [configmaps], verbs: [create]}
  {{- end }}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [coredns, coredns-custom, node-local-dns, kube-dns], verbs: [get, patch]}
  {{- if or $isHook $root.Values.dns.restart }}
  - {apiGroups: [apps], resources: [deployments], resourceNames: [coredns], verbs: [get, patch]}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- define "isthmus.cleanUpPod" -}}
metadata:
  labels:
    app.kubernetes.io/name: isthmus-coredns
    {{- include "isthmus.labels" . | nindent 4 }}
spec:
  serviceAccountName: isthmus-coredns
  enableServiceLinks: false
  restartPolicy: Never
  {{- with include "isthmus.pullSecrets" . }}
  imagePullSecrets: {{- . | nindent 4 }}
  {{- end }}
  securityContext:
    {{- include "isthmus.podSecurity" (list $ .Values.agent) | nindent 4 }}
  containers:
    - name: clean-up
      image: {{ include "isthmus.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      command: [/usr/local/bin/isthmus-agent, clean-up{{ if .Values.agent.write }}, --failover-endpoints{{ end }}{{ if ne .Values.dns.coredns "manage" }}, --keep-dns{{ else if .Values.dns.restart }}, --restart-coredns{{ end }}]
      resources:
        requests: {cpu: 10m, memory: 32Mi}
        limits: {memory: 128Mi}
      securityContext:
        {{- include "isthmus.containerSecurity" .Values.agent | nindent 8 }}
  {{- include "isthmus.nodeSelector" .Values.agent | nindent 2 }}
  {{- with .Values.agent.tolerations }}
  tolerations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
{{- if and .Values.agent.enabled (or .Values.agent.write (eq .Values.dns.coredns "manage")) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: isthmus-coredns
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
{{- include "isthmus.corednsHook" . }}
{{- include "isthmus.dnsRoles" (list . "isthmus-coredns" "isthmus-coredns") }}
{{- if and .Values.agent.write (eq .Values.dns.coredns "manage") }}
{{- include "isthmus.dnsRoles" (list . "isthmus-agent" "isthmus-dns") }}
{{- end }}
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
{{- /* The pod of a Job is immutable, and kubectl apply keeps the Job. So a changed pod gets another Job. */}}
{{- $pod := include "isthmus.cleanUpPod" . }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: isthmus-clean-up-{{ sha256sum $pod | trunc 8 }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-delete
    {{- /* After a failure, the Job and its pods stay, because their log has the cause. */}}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  activeDeadlineSeconds: 60
  template:
    {{- $pod | nindent 4 }}
{{- end }}
