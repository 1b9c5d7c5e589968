{{- define "isthmus.nameServerToml" -}}
agent = "http://isthmus-agent.{{ .Release.Namespace }}.svc:15014"
http_listen = "{{ .Values.listenAddress }}:15020"

[global_dns]
listen = "{{ .Values.listenAddress }}:15054"
{{- with .Values.globalDns.acmeZone }}
acme_zone = {{ toJson . }}
{{- end }}
{{- range $key, $value := pick .Values.globalDns "zone" "nameServers" "ttlSeconds" "responsesPerSecond" }}
{{ snakecase $key }} = {{ toJson $value }}
{{- end }}
{{- end }}
{{- if include "isthmus.hasGlobalDns" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: isthmus-global-dns
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
data:
  name-server.toml: |
    {{- include "isthmus.nameServerToml" . | nindent 4 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: isthmus-global-dns
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
automountServiceAccountToken: false
---
# The public name server. It has no token and no key, and reads its answers from the agents.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: isthmus-global-dns
  namespace: {{ .Release.Namespace }}
  labels:
    app.kubernetes.io/name: isthmus-global-dns
    {{- include "isthmus.labels" . | nindent 4 }}
spec:
  replicas: {{ dig "replicas" 2 .Values.globalDns }}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels:
      app.kubernetes.io/name: isthmus-global-dns
  template:
    metadata:
      labels:
        app.kubernetes.io/name: isthmus-global-dns
        {{- include "isthmus.labels" . | nindent 8 }}
      annotations:
        isthmus.dev/config: {{ include "isthmus.nameServerToml" . | sha256sum | trunc 16 | quote }}
        {{- include "isthmus.more" (list .Values.podAnnotations 8) }}
    spec:
      serviceAccountName: isthmus-global-dns
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- with include "isthmus.pullSecrets" . }}
      imagePullSecrets: {{- . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "isthmus.podSecurity" (list . .Values.agent) | nindent 8 }}
      {{- include "isthmus.placement" (list . "isthmus-global-dns" (omit .Values.agent "affinity")) | nindent 6 }}
      containers:
        - name: name-server
          image: {{ include "isthmus.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/local/bin/isthmus-agent, name-server]
          args:
            - --config=/etc/isthmus/name-server.toml
            {{- include "isthmus.logArgs" . | nindent 12 }}
          ports:
            - {name: global-dns, containerPort: 15054, protocol: UDP}
            - {name: global-dns-tcp, containerPort: 15054, protocol: TCP}
            - {name: http, containerPort: 15020}
          {{- include "isthmus.probes" "http" | nindent 10 }}
          {{- if semverCompare ">=1.30-0" .Capabilities.KubeVersion.Version }}
          lifecycle:
            preStop: {sleep: {seconds: 10}}
          {{- end }}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {memory: 128Mi}
          securityContext:
            {{- include "isthmus.containerSecurity" .Values.agent | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /etc/isthmus, readOnly: true}
      volumes:
        - name: config
          configMap: {name: isthmus-global-dns}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: isthmus-global-dns
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: isthmus-global-dns
{{- end }}
