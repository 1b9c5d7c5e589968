{{- define "isthmus.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{ with .Values.image.digest }}@{{ . }}{{ end }}
{{- end }}

{{- /* The small image is the default only where it is known to exist: beside the published image of this release. */}}
{{- define "isthmus.captureImage" -}}
{{- $image := .Values.image }}
{{- $isPublished := eq $image.repository (index .Chart.Annotations "isthmus.dev/published-image" | default "") }}
{{- if .Values.sidecars.captureImage }}
{{- .Values.sidecars.captureImage }}
{{- else if and $isPublished (not $image.tag) (not $image.digest) }}
{{- $image.repository }}:{{ .Chart.AppVersion }}-capture
{{- else }}
{{- include "isthmus.image" . }}
{{- end }}
{{- end }}

{{- /* Labels of all objects. */}}
{{- define "isthmus.labels" -}}
{{- /* Flux appends the commit to the version, which would restart all pods with each commit. */ -}}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name (.Chart.Version | splitList "+" | first) | trunc 63 | trimAll "-_." }}
app.kubernetes.io/part-of: isthmus
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- /* The defaults comply with the restricted pod security standard. OpenShift assigns users and groups, and rejects others. Arguments: the
root context, and the values of the component. */}}
{{- define "isthmus.podSecurity" -}}
{{- $defaults := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- if not ((first .).Capabilities.APIVersions.Has "security.openshift.io/v1") }}
{{- $defaults = merge $defaults (dict "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532) }}
{{- end }}
{{- toYaml ((last .).podSecurityContext | default $defaults) }}
{{- end }}

{{- /* Argument: the values of the component. */}}
{{- define "isthmus.nodeSelector" -}}
nodeSelector: {{ toJson (merge (dict "kubernetes.io/os" "linux") (.nodeSelector | default dict)) }}
{{- end }}

{{- define "isthmus.containerSecurity" -}}
{{- $defaults := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
{{- toYaml (.securityContext | default $defaults) }}
{{- end }}

{{- /* Continues a list or map with the entries of a value. Arguments: the value, and the indentation. */}}
{{- define "isthmus.more" -}}
{{- with index . 0 }}{{ toYaml . | nindent (index $ 1) }}{{ end }}
{{- end }}

{{- /* The variable from which a component derives its memory guards. Argument: its values. */}}
{{- define "isthmus.memoryEnv" -}}
{{- if dig "limits" "memory" "" (.resources | default dict) }}
            - name: ISTHMUS_MEMORY_LIMIT
              valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: "1"}}
{{- end }}
{{- end }}

{{- /* The Secret with the CA of the cluster; empty if the agent creates the CA. */}}
{{- define "isthmus.caSecret" -}}
{{- $ca := .Values.agent.ca | default dict }}
{{- $ca.secret | default (ternary "isthmus-cluster-ca" "" (not (empty $ca.issuerRef))) }}
{{- end }}

{{- define "isthmus.logArgs" -}}
- --log-level={{ .Values.logLevel }}
- --log-format={{ .Values.logFormat }}
{{- end }}

{{- /* Liveness restarts an unresponsive process, readiness controls traffic. Argument: the port's name. */}}
{{- define "isthmus.probes" -}}
startupProbe:
  httpGet: {path: /livez, port: {{ . }}}
  periodSeconds: 1
  failureThreshold: 60
livenessProbe:
  httpGet: {path: /livez, port: {{ . }}}
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: {path: /readyz, port: {{ . }}}
  periodSeconds: 2
  timeoutSeconds: 2
  failureThreshold: 2
{{- end }}

{{- /* Federation servers (host:port) as a JSON list, which is also valid TOML. */}}
{{- define "isthmus.servers" -}}
{{- $servers := .Values.servers -}}
{{- if not $servers -}}
{{- range .Values.server.members -}}{{- $servers = append $servers .api -}}{{- end -}}
{{- end -}}
{{- if not $servers -}}
{{- fail "servers is empty: set it to the federation servers (host:port), as reachable from pods of this cluster" -}}
{{- end -}}
{{ toJson $servers }}
{{- end }}

{{- /* Firewalls of managed clusters let the API server reach 10250, which is the kubelet's port in the network of a node. */}}
{{- define "isthmus.webhookPort" -}}
{{- $port := int .Values.sidecars.webhookPort }}
{{- if not $port }}
{{- $port = ternary 15017 10250 (not (empty .Values.agent.hostNetwork)) }}
{{- else if and .Values.agent.hostNetwork (eq $port 10250) }}
{{- fail "with agent.hostNetwork, sidecars.webhookPort 10250 is the port of the kubelet: set another one, such as 15017" }}
{{- end }}
{{- $port }}
{{- end }}

{{- /* Otherwise AKS changes the selectors of the webhooks, and the next server-side apply has a conflict. */}}
{{- define "isthmus.webhookAnnotations" -}}
annotations: {admissions.enforcer/disabled: "true"}
{{- end }}

{{- /* An agent that may not write cannot publish the certificate of the webhook. */}}
{{- define "isthmus.hasValidation" -}}
{{- if and .Values.agent.enabled (or .Values.agent.write (include "isthmus.hasSidecars" .)) }}true{{ end }}
{{- end }}

{{- /* What the validating webhooks have in common. */}}
{{- define "isthmus.validatingWebhook" -}}
admissionReviewVersions: [v1]
sideEffects: None
failurePolicy: Ignore
timeoutSeconds: 3
clientConfig:
  service: {name: isthmus-agent, namespace: {{ .Release.Namespace }}, path: /validate, port: 443}
{{- end }}

{{- /* What the webhooks for sidecars have in common. */}}
{{- define "isthmus.webhook" -}}
admissionReviewVersions: [v1]
sideEffects: NoneOnDryRun
failurePolicy: Fail
timeoutSeconds: 5
clientConfig:
  service: {name: isthmus-agent, namespace: {{ .Release.Namespace }}, path: /inject, port: 443}
rules:
  - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE], scope: Namespaced}
{{- end }}

{{- /* For a container that enters the network namespaces of pods. Argument: whether Kubernetes has the field appArmorProfile. */}}
{{- define "isthmus.nodeSecurity" -}}
runAsUser: 0
runAsGroup: 0
readOnlyRootFilesystem: true
allowPrivilegeEscalation: false
capabilities: {drop: [ALL], add: [NET_ADMIN, SYS_ADMIN, SYS_PTRACE]}
seccompProfile: {type: RuntimeDefault}
# Both would deny access to the processes of other pods.
{{- if . }}
appArmorProfile: {type: Unconfined}
{{- end }}
seLinuxOptions: {type: spc_t}
{{- end }}

{{- define "isthmus.pullSecrets" -}}
{{- range .Values.image.pullSecrets }}
- name: {{ . }}
{{- end }}
{{- end }}

{{- define "isthmus.priorityClass" -}}
{{- if .Values.priorityClass }}
{{- .Values.priorityClass.name | default (ternary (printf "%s-critical" .Release.Name) "" .Values.priorityClass.create) }}
{{- end }}
{{- end }}

{{- /* Where the pods of a Deployment run. Arguments: the root context, the name, and the values of the component. Zones use an
affinity, because a spread constraint ignores all nodes without a zone. */}}
{{- define "isthmus.placement" -}}
{{- $name := index . 1 }}{{- $values := index . 2 }}
{{- with include "isthmus.priorityClass" (index . 0) -}}
priorityClassName: {{ . }}
{{ end -}}
topologySpreadConstraints:
  - topologyKey: kubernetes.io/hostname
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector: {matchLabels: {app.kubernetes.io/name: {{ $name }}}}
    matchLabelKeys: [pod-template-hash]
affinity:
{{- if $values.affinity }}
  {{- toYaml $values.affinity | nindent 2 }}
{{- else }}
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 50
        podAffinityTerm:
          topologyKey: topology.kubernetes.io/zone
          labelSelector: {matchLabels: {app.kubernetes.io/name: {{ $name }}}}
          {{- /* Otherwise, a rollout counts the old pods, and can leave a zone empty. */}}
          {{- if semverCompare ">=1.31-0" (index . 0).Capabilities.KubeVersion.Version }}
          matchLabelKeys: [pod-template-hash]
          {{- end }}
{{- end }}
{{ include "isthmus.nodeSelector" $values }}
{{- /* By default, Kubernetes replaces the pods of a failed node after five minutes. */}}
tolerations:
  {{- with $values.tolerations }}{{- toYaml . | nindent 2 }}{{- end }}
  {{- range list "node.kubernetes.io/unreachable" "node.kubernetes.io/not-ready" }}
  {{- if not (contains . (toJson $values.tolerations)) }}
  - {key: {{ . }}, operator: Exists, effect: NoExecute, tolerationSeconds: 15}
  {{- end }}
  {{- end }}
{{- end }}

{{- /* A volume has room for one agent only. */}}
{{- define "isthmus.agentReplicas" -}}
{{- if ne .Values.agent.data.kind "emptyDir" }}1{{ else }}{{ dig "replicas" 2 .Values.agent }}{{ end }}
{{- end }}

{{- /* A Service has all IP families on which its pods listen. */}}
{{- define "isthmus.ipFamilyPolicy" -}}
{{- if eq .Values.listenAddress "[::]" }}
  ipFamilyPolicy: PreferDualStack
{{- end }}
{{- end }}

{{/* A text in which each path of a page of the manual is its address on the site. Arguments: the root and the text. */}}
{{- define "isthmus.withLinks" -}}
{{- $text := last . }}
{{- with (first .).Values.manualUrl }}
{{- $text = regexReplaceAll "docs/([a-z-]+/[a-z-]+)[.]md" $text (printf "%s/${1}/" (trimSuffix "/" .)) }}
{{- end }}
{{- $text }}
{{- end }}
