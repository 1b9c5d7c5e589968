{{- if and .Values.agent.enabled (include "isthmus.hasNodeProxies" .) }}
{{- $hasAppArmorField := semverCompare ">=1.30-0" .Capabilities.KubeVersion.Version }}
# Opens the network namespaces of pods for the node proxy, and installs the CNI plugin. It has no token, and listens only on a Unix socket.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: isthmus-node-setup
  namespace: {{ include "isthmus.nodeNamespace" . | quote }}
  labels:
    app.kubernetes.io/name: isthmus-node-setup
    {{- include "isthmus.labels" . | nindent 4 }}
spec:
  updateStrategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 10%}
  selector:
    matchLabels:
      app.kubernetes.io/name: isthmus-node-setup
  template:
    metadata:
      labels:
        app.kubernetes.io/name: isthmus-node-setup
        {{- include "isthmus.labels" . | nindent 8 }}
      annotations:
        isthmus.dev/config: {{ toJson .Values.ambient.cni | sha256sum | trunc 16 | quote }}
        {{- include "isthmus.more" (list .Values.podAnnotations 8) }}
        {{- if not $hasAppArmorField }}
        container.apparmor.security.beta.kubernetes.io/setup: unconfined
        {{- end }}
    spec:
      serviceAccountName: isthmus-node
      enableServiceLinks: false
      {{- include "isthmus.nodePlacement" . | nindent 6 }}
      # To find the network namespaces of pods.
      hostPID: true
      {{- with include "isthmus.pullSecrets" . }}
      imagePullSecrets: {{- . | nindent 8 }}
      {{- end }}
      containers:
        - name: setup
          image: {{ include "isthmus.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/local/bin/isthmus-node, setup]
          args:
            - --config=/etc/isthmus/node.toml
            {{- include "isthmus.logArgs" . | nindent 12 }}
          env:
            - {name: TOKIO_WORKER_THREADS, value: "1"}
            - {name: ISTHMUS_SETUP_SOCKET, value: /run/isthmus-node/setup.sock}
          resources:
            requests: {cpu: 10m, memory: 16Mi}
            limits: {memory: 128Mi}
          securityContext:
            {{- $security := include "isthmus.nodeSecurity" $hasAppArmorField | fromYaml }}
            {{- if include "isthmus.hasCniPlugin" . }}
            {{- /* It installs and tests the CNI plugin in the root directory of the node. */}}
            {{- $_ := set $security.capabilities "add" (append $security.capabilities.add "SYS_CHROOT") }}
            {{- end }}
            {{- toYaml $security | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /etc/isthmus, readOnly: true}
            - {name: socket, mountPath: /run/isthmus-node}
      volumes:
        - name: config
          configMap: {name: isthmus-node}
        - name: socket
          hostPath: {path: /run/isthmus-node, type: DirectoryOrCreate}
{{- end }}
