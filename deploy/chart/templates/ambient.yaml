{{- define "isthmus.nodeToml" -}}
http_listen = "{{ .Values.listenAddress }}:15020"
max_connections = {{ int .Values.ambient.maxConnections }}
access_log = {{ .Values.ambient.accessLog }}
[host.kubernetes]
agent = "https://isthmus-agent.{{ .Release.Namespace }}.svc:15012"
agent_ca = "/etc/isthmus/ca.pem"
agent_token_file = "/etc/isthmus/token"
lock_dir = "/run/isthmus-node"
{{- if .Values.ambient.cni.enabled }}
cni = {conf_dir = "/cni/conf", bin_dir = "/cni/bin"}
{{- end }}
{{- end }}
{{- if and .Values.agent.enabled (include "isthmus.hasAmbient" .) }}
{{- $hasAppArmorField := semverCompare ">=1.30-0" .Capabilities.KubeVersion.Version }}
# No permissions: the node proxy only uses the token to authenticate to the agent. In kube-system, because the baseline and
# restricted pod security standards do not allow its pods.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: isthmus-node
  namespace: kube-system
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: isthmus-node
  namespace: kube-system
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
data:
  node.toml: |
    {{- include "isthmus.nodeToml" . | nindent 4 }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: isthmus-node
  namespace: kube-system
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
      priorityClassName: system-node-critical
      nodeSelector: {kubernetes.io/os: linux}
      tolerations: [{operator: Exists}]
      terminationGracePeriodSeconds: {{ add .Values.ambient.drainSeconds 10 }}
      # To find the network namespaces of pods.
      hostPID: true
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
          ports:
            - {name: http, containerPort: 15020}
          {{- include "isthmus.probes" "http" | nindent 10 }}
          resources:
            {{- toYaml .Values.ambient.resources | nindent 12 }}
          securityContext:
            {{- include "isthmus.nodeSecurity" $hasAppArmorField | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /etc/isthmus, readOnly: true}
            - {name: locks, mountPath: /run/isthmus-node}
            {{- if .Values.ambient.cni.enabled }}
            - {name: cni-conf, mountPath: /cni/conf}
            - {name: cni-bin, mountPath: /cni/bin}
            {{- end }}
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
        {{- if .Values.ambient.cni.enabled }}
        - name: cni-conf
          hostPath: {path: {{ quote .Values.ambient.cni.confDir }}, type: Directory}
        - name: cni-bin
          hostPath: {path: {{ quote .Values.ambient.cni.binDir }}, type: Directory}
        {{- end }}
{{- end }}
