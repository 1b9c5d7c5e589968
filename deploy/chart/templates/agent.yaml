{{- if .Values.agent.enabled }}
{{- if not .Values.cluster }}{{- fail "cluster is empty: set it to the name of this cluster, for example --set cluster=east" }}{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: isthmus-agent
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
  {{- if and (include "isthmus.hasSidecars" .) (not .Values.sidecars.enabled) }}
  annotations:
    # Another feature has enabled the webhook, so `isthmus check --connectivity` starts no pod with a sidecar.
    isthmus.dev/sidecars-implied: "true"
  {{- end }}
data:
  agent.toml: |
    {{- include "isthmus.agentToml" . | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata:
  name: isthmus-agent
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
spec:
  selector:
    app.kubernetes.io/name: isthmus-agent
  ports:
    - {name: grpc, port: 15012, targetPort: grpc}
    {{- if include "isthmus.hasGlobalDns" . }}
    - {name: global-hosts, port: 15014, targetPort: http}
    {{- end }}
    {{- if dig "ambient" "machines" false .Values.AsMap }}
    - {name: machines, port: 15016}
    {{- end }}
    {{- if include "isthmus.hasValidation" . }}
    - {name: webhook, port: 443, targetPort: webhook}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: isthmus-dns
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
spec:
  selector:
    app.kubernetes.io/name: isthmus-agent
  {{- with .Values.dns.clusterIP }}
  clusterIP: {{ quote . }}
  {{- end }}
  ports:
    - {name: dns, port: 53, targetPort: dns, protocol: UDP}
    - {name: dns-tcp, port: 53, targetPort: dns-tcp, protocol: TCP}
{{- if eq .Values.agent.data.kind "pvc" }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: isthmus-agent
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.agent.data.className }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    requests:
      storage: {{ .Values.agent.data.size }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: isthmus-agent
  namespace: {{ .Release.Namespace }}
  labels:
    app.kubernetes.io/name: isthmus-agent
    {{- include "isthmus.labels" . | nindent 4 }}
spec:
  replicas: {{ include "isthmus.agentReplicas" . }}
  strategy:
    {{- if eq .Values.agent.data.kind "emptyDir" }}
    type: RollingUpdate
    {{- if .Values.agent.hostNetwork }}
    # A node has the ports for one agent, so an additional pod may find no node.
    rollingUpdate: {maxUnavailable: 1, maxSurge: 0}
    {{- else }}
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
    {{- end }}
    {{- else }}
    type: Recreate
    {{- end }}
  selector:
    matchLabels:
      app.kubernetes.io/name: isthmus-agent
  template:
    metadata:
      labels:
        app.kubernetes.io/name: isthmus-agent
        {{- /* Replicas with another value do not know the cluster IPs of imports. */}}
        isthmus.dev/replica: "2"
        {{- include "isthmus.labels" . | nindent 8 }}
        {{- include "isthmus.more" (list .Values.agent.podLabels 8) }}
      annotations:
        isthmus.dev/config: {{ include "isthmus.agentToml" . | sha256sum | trunc 16 | quote }}
        {{- include "isthmus.proxyChecksum" . }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: isthmus-agent
      enableServiceLinks: false
      {{- if .Values.agent.hostNetwork }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      terminationGracePeriodSeconds: 35
      {{- with include "isthmus.pullSecrets" . }}
      imagePullSecrets: {{- . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "isthmus.podSecurity" (list . .Values.agent) | nindent 8 }}
      {{- include "isthmus.placement" (list . "isthmus-agent" .Values.agent) | nindent 6 }}
      containers:
        - name: agent
          image: {{ include "isthmus.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/local/bin/isthmus-agent]
          args:
            - --config=/etc/isthmus/config/agent.toml
            {{- include "isthmus.logArgs" . | nindent 12 }}
          env:
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IPS
              valueFrom: {fieldRef: {fieldPath: status.podIPs}}
            {{- if and (include "isthmus.hasValidation" .) (not (include "isthmus.hasSidecars" .)) }}
            - {name: ISTHMUS_WEBHOOK_LISTEN, value: "{{ .Values.listenAddress }}:{{ include "isthmus.webhookPort" . }}"}
            {{- end }}
            {{- if include "isthmus.hasGlobalDns" . }}
            - {name: ISTHMUS_SEPARATE_NAME_SERVER, value: "true"}
            {{- end }}
            # For `isthmus-agent check`. The root filesystem is read-only.
            - {name: TMPDIR, value: /var/lib/isthmus}
            {{- include "isthmus.memoryEnv" .Values.agent }}
            {{- range $value, $variable := dict "proxies" "MAX_PROXIES" "importBytes" "IMPORT_BYTES" "stateMegabytes" "STATE_MEGABYTES" }}
            {{- with dig "limits" $value 0 $.Values.agent }}
            - {name: ISTHMUS_{{ $variable }}, value: "{{ int64 . }}"}
            {{- end }}
            {{- end }}
            {{- include "isthmus.proxyEnv" . }}
            {{- include "isthmus.more" (list .Values.agent.extraEnv 12) }}
          ports:
            - {name: grpc, containerPort: 15012}
            - {name: replicas, containerPort: 15013}
            - {name: dns, containerPort: 15053, protocol: UDP}
            - {name: dns-tcp, containerPort: 15053, protocol: TCP}
            - {name: http, containerPort: 15014}
            {{- if include "isthmus.hasValidation" . }}
            - {name: webhook, containerPort: {{ include "isthmus.webhookPort" . }}}
            {{- end }}
          {{- include "isthmus.probes" "http" | nindent 10 }}
          {{- if and (eq .Values.agent.data.kind "emptyDir") (semverCompare ">=1.30-0" .Capabilities.KubeVersion.Version) }}
          # kube-proxy and the API server need some time to send new requests to the other replicas.
          lifecycle:
            preStop: {sleep: {seconds: 10}}
          {{- end }}
          resources:
            {{- toYaml .Values.agent.resources | nindent 12 }}
          securityContext:
            {{- include "isthmus.containerSecurity" .Values.agent | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /etc/isthmus/config, readOnly: true}
            - {name: join, mountPath: /etc/isthmus/join, readOnly: true}
            - {name: recovery, mountPath: /etc/isthmus/recovery, readOnly: true}
            {{- if include "isthmus.caSecret" . }}
            - {name: ca, mountPath: /etc/isthmus/ca, readOnly: true}
            {{- end }}
            - {name: data, mountPath: /var/lib/isthmus}
            {{- include "isthmus.more" (list .Values.agent.extraVolumeMounts 12) }}
      volumes:
        {{- include "isthmus.more" (list .Values.agent.extraVolumes 8) }}
        - name: config
          configMap: {name: isthmus-agent}
        - name: join
          # Optional: an agent that has joined needs no token.
          secret: {secretName: {{ .Values.agent.join.secret }}, optional: true, defaultMode: 0440}
        - name: recovery
          # It is encrypted. The agent only reports whether it exists.
          secret: {secretName: isthmus-recovery, optional: true, defaultMode: 0440}
        {{- with include "isthmus.caSecret" . }}
        - name: ca
          secret: {secretName: {{ . }}, defaultMode: 0440}
        {{- end }}
        - name: data
          {{- if eq .Values.agent.data.kind "pvc" }}
          persistentVolumeClaim: {claimName: isthmus-agent}
          {{- else if eq .Values.agent.data.kind "hostPath" }}
          hostPath: {path: {{ .Values.agent.data.hostPath }}, type: DirectoryOrCreate}
          {{- else }}
          emptyDir: {sizeLimit: {{ .Values.agent.data.size }}}
          {{- end }}
{{- if gt (int (include "isthmus.agentReplicas" .)) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: isthmus-agent
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: isthmus-agent
{{- end }}
{{- end }}
