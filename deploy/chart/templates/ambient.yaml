{{- define "isthmus.nodeToml" -}}
http_listen = "{{ .Values.listenAddress }}:15020"
max_connections = {{ int .Values.ambient.maxConnections }}
access_log = {{ .Values.ambient.accessLog }}
client_address = {{ .Values.ambient.clientAddress | default "original" | toJson }}
[host.kubernetes]
agent = "https://isthmus-agent.{{ .Release.Namespace }}.svc:15012"
agent_ca = "/etc/isthmus/ca.pem"
agent_token_file = "/etc/isthmus/token"
lock_dir = "/run/isthmus-node"
{{- if include "isthmus.hasCniPlugin" . }}
cni = {conf_dir = {{ toJson .Values.ambient.cni.confDir }}, bin_dir = {{ toJson .Values.ambient.cni.binDir }}}
{{- end }}
{{- end }}
{{- if and .Values.agent.enabled (include "isthmus.hasNodeProxies" .) }}
{{- $hasAppArmorField := semverCompare ">=1.30-0" .Capabilities.KubeVersion.Version }}
{{- $namespace := include "isthmus.nodeNamespace" . | quote }}
# No permissions: the node proxy only uses the token to authenticate to the agent. Not in the release's namespace, because the
# baseline and restricted pod security standards do not allow its pods.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: isthmus-node
  namespace: {{ $namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: isthmus-node
  namespace: {{ $namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
data:
  node.toml: |
    {{- include "isthmus.nodeToml" . | nindent 4 }}
{{- include "isthmus.nodeConstraints" (list . "isthmus-node") }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: isthmus-node
  namespace: {{ $namespace }}
  labels:
    app.kubernetes.io/name: isthmus-node
    {{- include "isthmus.labels" . | nindent 4 }}
spec:
  # The new pod takes over before the old one drains.
  updateStrategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 10%}
  selector:
    matchLabels:
      app.kubernetes.io/name: isthmus-node
  template:
    metadata:
      labels:
        app.kubernetes.io/name: isthmus-node
        {{- include "isthmus.labels" . | nindent 8 }}
      annotations:
        isthmus.dev/config: {{ include "isthmus.nodeToml" . | sha256sum | trunc 16 | quote }}
        {{- $scrape := dict "prometheus.io/scrape" "true" "prometheus.io/port" "15020" }}
        {{- merge (dict) (.Values.podAnnotations | default dict) $scrape | toYaml | nindent 8 }}
        {{- if not $hasAppArmorField }}
        container.apparmor.security.beta.kubernetes.io/node: unconfined
        {{- end }}
    spec:
      serviceAccountName: isthmus-node
      enableServiceLinks: false
      {{- include "isthmus.nodePlacement" . | nindent 6 }}
      terminationGracePeriodSeconds: {{ add .Values.ambient.drainSeconds 10 }}
      {{- with include "isthmus.pullSecrets" . }}
      imagePullSecrets: {{- . | nindent 8 }}
      {{- end }}
      containers:
        - name: node
          image: {{ include "isthmus.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/local/bin/isthmus-node]
          args:
            - --config=/etc/isthmus/node.toml
            - --drain-seconds={{ .Values.ambient.drainSeconds }}
            {{- include "isthmus.logArgs" . | nindent 12 }}
          env:
            - {name: TOKIO_WORKER_THREADS, value: {{ quote .Values.ambient.threads }}}
            - {name: ISTHMUS_SETUP_SOCKET, value: /run/isthmus-node/setup.sock}
          ports:
            - {name: http, containerPort: 15020}
          {{- include "isthmus.probes" "http" | nindent 10 }}
          resources:
            {{- toYaml .Values.ambient.resources | nindent 12 }}
          securityContext:
            {{- $security := include "isthmus.nodeSecurity" $hasAppArmorField | fromYaml }}
            {{- $_ := set $security.capabilities "add" (without $security.capabilities.add "SYS_PTRACE") }}
            {{- toYaml $security | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /etc/isthmus, readOnly: true}
            - {name: locks, mountPath: /run/isthmus-node}
      volumes:
        - name: config
          projected:
            sources:
              - configMap: {name: isthmus-node}
              # The agent creates it. Until then, the pod does not start.
              - configMap: {name: isthmus-ca}
              - serviceAccountToken: {path: token, audience: isthmus-agent, expirationSeconds: 3600}
        - name: locks
          hostPath: {path: /run/isthmus-node, type: DirectoryOrCreate}
{{- end }}
