{{- if .Values.gateway.enabled }}
{{- $autoscaling := .Values.gateway.autoscaling | default dict }}
{{- $service := .Values.gateway.service }}
{{- if not (include "isthmus.exposesGateways" .) }}
{{- /* Without annotations: some controllers create a load balancer for a Service of any type that has theirs. */}}
{{- $service = dict "type" "ClusterIP" "port" $service.port }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: isthmus-gateway
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
data:
  gateway.toml: |
    {{- include "isthmus.gatewayToml" . | nindent 4 }}
---
# No permissions: the gateway only uses the token to authenticate to the agent.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: isthmus-gateway
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: v1
kind: Service
metadata:
  name: isthmus-gateway
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
  {{- with $service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $service.type }}
  {{- include "isthmus.ipFamilyPolicy" . }}
  {{- if and $service.externalTrafficPolicy (ne $service.type "ClusterIP") }}
  externalTrafficPolicy: {{ $service.externalTrafficPolicy }}
  {{- end }}
  {{- if eq $service.type "LoadBalancer" }}
  {{- with $service.loadBalancerClass }}
  loadBalancerClass: {{ . }}
  {{- end }}
  {{- with $service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- end }}
  selector:
    app.kubernetes.io/name: isthmus-gateway
  ports:
    - name: mtls
      port: {{ $service.port }}
      targetPort: mtls
      {{- if and (eq $service.type "NodePort") $service.nodePort }}
      nodePort: {{ $service.nodePort }}
      {{- end }}
    {{- if .Values.gateway.hbone }}
    - name: hbone
      port: 15008
      targetPort: hbone
    {{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: isthmus-gateway
  namespace: {{ .Release.Namespace }}
  labels:
    app.kubernetes.io/name: isthmus-gateway
    {{- include "isthmus.labels" . | nindent 4 }}
spec:
  {{- if not $autoscaling.enabled }}
  replicas: {{ .Values.gateway.replicas }}
  {{- end }}
  {{- with dig "minReadySeconds" 0 .Values.gateway | int }}
  minReadySeconds: {{ . }}
  progressDeadlineSeconds: {{ add . 600 }}
  {{- end }}
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels:
      app.kubernetes.io/name: isthmus-gateway
  template:
    metadata:
      labels:
        app.kubernetes.io/name: isthmus-gateway
        {{- include "isthmus.labels" . | nindent 8 }}
        {{- include "isthmus.more" (list .Values.gateway.podLabels 8) }}
      annotations:
        isthmus.dev/config: {{ include "isthmus.gatewayToml" . | sha256sum | trunc 16 | quote }}
        {{- include "isthmus.proxyChecksum" . }}
        {{- $scrape := dict }}
        {{- if dig "telemetry" "enabled" false .Values.AsMap }}
        {{- $scrape = dict "prometheus.io/scrape" "true" "prometheus.io/port" "15020" }}
        {{- end }}
        {{- with merge (dict) (.Values.podAnnotations | default dict) $scrape }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: isthmus-gateway
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- $preStop := dig "preStopSeconds" 10 .Values.gateway | int }}
      terminationGracePeriodSeconds: {{ add .Values.gateway.drainSeconds $preStop 15 }}
      {{- with include "isthmus.pullSecrets" . }}
      imagePullSecrets: {{- . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "isthmus.podSecurity" (list . .Values.gateway) | nindent 8 }}
      {{- include "isthmus.placement" (list . "isthmus-gateway" .Values.gateway) | nindent 6 }}
      containers:
        - name: gateway
          image: {{ include "isthmus.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/local/bin/isthmus-gateway]
          args:
            - --config=/etc/isthmus/config/gateway.toml
            - --drain-seconds={{ .Values.gateway.drainSeconds }}
            {{- include "isthmus.logArgs" . | nindent 12 }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- include "isthmus.memoryEnv" .Values.gateway }}
            {{- include "isthmus.proxyEnv" . }}
            {{- include "isthmus.more" (list .Values.gateway.extraEnv 12) }}
          ports:
            - {name: mtls, containerPort: 15443}
            # Only for pods of this cluster, so the Service does not have it.
            - {name: internal, containerPort: 15444}
            {{- if .Values.gateway.hbone }}
            - {name: hbone, containerPort: 15008}
            {{- end }}
            - {name: http, containerPort: 15020}
          {{- include "isthmus.probes" "http" | nindent 10 }}
          {{- if semverCompare ">=1.30-0" .Capabilities.KubeVersion.Version }}
          # The agent and kube-proxy need some time to send new connections to the other gateways.
          lifecycle:
            preStop: {sleep: {seconds: {{ $preStop }}}}
          {{- end }}
          resources:
            {{- toYaml .Values.gateway.resources | nindent 12 }}
          securityContext:
            {{- include "isthmus.containerSecurity" .Values.gateway | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /etc/isthmus/config, readOnly: true}
            - {name: ca, mountPath: /etc/isthmus/ca, readOnly: true}
            - {name: token, mountPath: /var/run/secrets/tokens, readOnly: true}
            - {name: data, mountPath: /var/lib/isthmus}
            {{- include "isthmus.more" (list .Values.gateway.extraVolumeMounts 12) }}
      volumes:
        {{- include "isthmus.more" (list .Values.gateway.extraVolumes 8) }}
        - name: config
          configMap: {name: isthmus-gateway}
        - name: ca
          # The agent creates it together with its CA. Until then, the pod does not start.
          configMap: {name: isthmus-ca}
        - name: token
          projected:
            defaultMode: 0440
            sources:
              - serviceAccountToken: {path: isthmus-agent, audience: isthmus-agent, expirationSeconds: 3600}
        - name: data
          emptyDir: {sizeLimit: 256Mi}
{{- if $autoscaling.enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: isthmus-gateway
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: isthmus-gateway}
  minReplicas: {{ .Values.gateway.replicas }}
  maxReplicas: {{ $autoscaling.maxReplicas }}
  metrics:
    - type: Resource
      resource: {name: cpu, target: {type: Utilization, averageUtilization: {{ $autoscaling.cpuPercent }}}}
{{- end }}
{{- if gt (int .Values.gateway.replicas) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: isthmus-gateway
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
spec:
  minAvailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: isthmus-gateway
{{- end }}
{{- end }}
