{{- if .Values.server.enabled }}
{{- $own := false }}
{{- range .Values.server.members }}{{- if eq (int .id) (int $.Values.server.id) }}{{- $own = true }}{{- end }}{{- end }}
{{- if not $own }}{{- fail "server.members has no entry with the id of this server (server.id)" }}{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: isthmus-server
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
data:
  server.toml: |
    id = {{ .Values.server.id }}
    clusterset = {{ .Values.clusterset | toJson }}
    {{- with .Values.server.recovery }}
    data_dir = "/var/lib/isthmus/recovered-{{ . }}"
    await_restore = true
    {{- else }}
    data_dir = "/var/lib/isthmus/server"
    {{- end }}
    {{- with .Values.server.maxOfflineDays }}
    max_offline_days = {{ int . }}
    {{- end }}
    {{- if .Values.server.drainsAreLastResort }}
    drains_are_last_resort = true
    {{- end }}
    declaration = "/etc/isthmus/declared/declared.json"
    api_listen = "{{ .Values.listenAddress }}:7400"
    raft_listen = "{{ .Values.listenAddress }}:7401"
    http_listen = "{{ .Values.listenAddress }}:7402"
    dashboard = { listen = "{{ .Values.listenAddress }}:7403" }
    {{- with .Values.server.grafanaUrl }}
    grafana_url = {{ . | quote }}
    {{- end }}
    {{- if or .Values.server.join .Values.server.addedMembers }}
    join = true
    {{- end }}
    {{- with .Values.server.advertise }}
    advertise_servers = {{ toJson . }}
    {{- end }}

    [ca]
    {{- if .Values.server.ca.issuerRef }}
    cert = "/etc/isthmus/ca/tls.crt"
    key = "/etc/isthmus/ca/tls.key"
    issuer = "/etc/isthmus/ca/ca.crt"
    {{- else }}
    cert = "/etc/isthmus/ca/ca.pem"
    key = "/etc/isthmus/ca/ca-key.pem"
    {{- if .Values.server.ca.intermediate }}
    issuer = "/etc/isthmus/ca/issuer.pem"
    {{- end }}
    {{- end }}
    {{- if .Values.server.ca.trusted }}
    trusted = "/etc/isthmus/ca/trusted.pem"
    {{- end }}

    [limits]
    {{- range $name, $limit := .Values.server.limits }}
    {{- with $limit }}
    {{ snakecase $name }} = {{ int64 . }}
    {{- end }}
    {{- end }}

    [vips]
    {{- range $family, $network := .Values.server.vips }}
    {{- with $network }}
    {{ $family }} = {{ toJson . }}
    {{- end }}
    {{- end }}
    {{- range concat .Values.server.members (.Values.server.addedMembers | default list) | uniq }}

    [[members]]
    id = {{ .id }}
    api = {{ .api | toJson }}
    raft = {{ .raft | toJson }}
    {{- end }}
{{- $declared := .Values.server.declared | default dict }}
{{- if or $declared.generation $declared.clusters }}
---
# It has no secret. But its author is an administrator of the clusterset, and fewer users can write Secrets than ConfigMaps.
apiVersion: v1
kind: Secret
metadata:
  name: isthmus-declared
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
data:
  declared.json: {{ dict "generation" (int64 $declared.generation) "clusters" ($declared.clusters | default dict) | toJson | b64enc }}
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: isthmus-server
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: v1
kind: Service
metadata:
  name: isthmus-server
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
  {{- with .Values.server.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.server.service.type }}
  {{- include "isthmus.ipFamilyPolicy" . }}
  {{- if and .Values.server.service.externalTrafficPolicy (ne .Values.server.service.type "ClusterIP") }}
  externalTrafficPolicy: {{ .Values.server.service.externalTrafficPolicy }}
  {{- end }}
  {{- if eq .Values.server.service.type "LoadBalancer" }}
  {{- with .Values.server.service.loadBalancerClass }}
  loadBalancerClass: {{ . }}
  {{- end }}
  {{- with .Values.server.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- end }}
  # Servers must reach each other before they are ready, because readiness requires a leader.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: isthmus-server
  ports:
    - name: api
      port: 7400
      targetPort: api
      {{- if and (eq .Values.server.service.type "NodePort") .Values.server.service.apiNodePort }}
      nodePort: {{ .Values.server.service.apiNodePort }}
      {{- end }}
    {{- $apiPort := int (dig "apiPort" 7400 .Values.server.service) }}
    {{- if and (ne $apiPort 7400) (ne .Values.server.service.type "NodePort") }}
    # Port 7400 stays for localServer, and for agents that know only that address.
    - {name: api-external, port: {{ $apiPort }}, targetPort: api}
    {{- end }}
    - name: raft
      port: 7401
      targetPort: raft
      {{- if and (eq .Values.server.service.type "NodePort") .Values.server.service.raftNodePort }}
      nodePort: {{ .Values.server.service.raftNodePort }}
      {{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: isthmus-server
  namespace: {{ .Release.Namespace }}
  labels:
    app.kubernetes.io/name: isthmus-server
    {{- include "isthmus.labels" . | nindent 4 }}
spec:
  replicas: {{ dig "replicas" 1 .Values.server }}
  serviceName: isthmus-server
  selector:
    matchLabels:
      app.kubernetes.io/name: isthmus-server
  template:
    metadata:
      labels:
        app.kubernetes.io/name: isthmus-server
        {{- include "isthmus.labels" . | nindent 8 }}
        {{- include "isthmus.more" (list .Values.server.podLabels 8) }}
      annotations:
        {{- /* Helm 3 keeps the defaults that are null, and Helm 4 drops them. */}}
        {{- $settings := omit .Values.server "maxUnavailable" "addedMembers" "declared" }}
        {{- range $key, $value := .Values.server }}
        {{- if kindIs "invalid" $value }}{{ $settings = omit $settings $key }}{{ end }}
        {{- end }}
        isthmus.dev/config: {{ printf "%v %v" $settings .Values.clusterset | sha256sum | trunc 16 | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: isthmus-server
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      {{- with include "isthmus.pullSecrets" . }}
      imagePullSecrets: {{- . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "isthmus.podSecurity" (list $ .Values.server) | nindent 8 }}
      {{- with include "isthmus.priorityClass" . }}
      priorityClassName: {{ . }}
      {{- end }}
      affinity:
      {{- if .Values.server.affinity }}
        {{- toYaml .Values.server.affinity | nindent 8 }}
      {{- else }}
        # For servers in other namespaces of this cluster.
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
            - weight: 100
              podAffinityTerm:
                topologyKey: {{ . }}
                namespaceSelector: {}
                labelSelector: {matchLabels: {app.kubernetes.io/name: isthmus-server}}
            {{- end }}
      {{- end }}
      containers:
        - name: server
          image: {{ include "isthmus.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/local/bin/isthmus-server]
          args:
            - --config=/etc/isthmus/config/server.toml
            {{- include "isthmus.logArgs" . | nindent 12 }}
          {{- if or (include "isthmus.memoryEnv" .Values.server) .Values.server.extraEnv }}
          env:
            {{- include "isthmus.memoryEnv" .Values.server }}
            {{- include "isthmus.more" (list .Values.server.extraEnv 12) }}
          {{- end }}
          ports:
            - {name: api, containerPort: 7400}
            - {name: raft, containerPort: 7401}
            - {name: http, containerPort: 7402}
            - {name: dashboard, containerPort: 7403}
          {{- include "isthmus.probes" "http" | nindent 10 }}
          resources:
            {{- toYaml .Values.server.resources | nindent 12 }}
          securityContext:
            {{- include "isthmus.containerSecurity" .Values.server | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /etc/isthmus/config, readOnly: true}
            - {name: ca, mountPath: /etc/isthmus/ca, readOnly: true}
            - {name: declared, mountPath: /etc/isthmus/declared, readOnly: true}
            - {name: data, mountPath: /var/lib/isthmus}
            {{- include "isthmus.more" (list .Values.server.extraVolumeMounts 12) }}
      volumes:
        {{- include "isthmus.more" (list .Values.server.extraVolumes 8) }}
        - name: config
          configMap: {name: isthmus-server}
        - name: ca
          secret: {secretName: {{ .Values.server.ca.secret }}, defaultMode: 0440}
        - name: declared
          secret: {secretName: isthmus-declared, optional: true}
      {{- include "isthmus.nodeSelector" .Values.server | nindent 6 }}
      {{- with .Values.server.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.server.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.server.storage.size }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: isthmus-server
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
spec:
  maxUnavailable: {{ dig "maxUnavailable" 1 .Values.server }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: isthmus-server
{{- end }}
