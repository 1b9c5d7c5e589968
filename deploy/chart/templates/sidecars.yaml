{{- if and .Values.agent.enabled (include "isthmus.hasSidecars" .) }}
# The agent sets the certificates of the webhooks. `Fail` affects only pods that should have a sidecar: their controllers
# retry until the agent responds.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: isthmus-sidecars
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
  {{- include "isthmus.webhookAnnotations" . | nindent 2 }}
webhooks:
  {{- $excluded := list "kube-system" "kube-public" "kube-node-lease" .Release.Namespace (include "isthmus.nodeNamespace" .) | uniq }}
  - name: namespaces.isthmus.dev
    {{- include "isthmus.webhook" . | nindent 4 }}
    namespaceSelector:
      matchExpressions:
        - {key: isthmus.dev/inject, operator: In, values: [enabled]}
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: {{ toJson $excluded }}}
    objectSelector:
      matchExpressions:
        - {key: isthmus.dev/inject, operator: NotIn, values: [disabled]}
  - name: pods.isthmus.dev
    {{- include "isthmus.webhook" . | nindent 4 }}
    namespaceSelector:
      matchExpressions:
        - {key: isthmus.dev/inject, operator: NotIn, values: [enabled]}
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: {{ toJson $excluded }}}
    objectSelector:
      matchExpressions:
        - {key: isthmus.dev/inject, operator: In, values: [enabled]}
  {{- if .Values.sidecars.istio }}
  {{- $isIstio := eq (toString .Values.semantics) "istio" }}
  - name: namespaces.istio.isthmus.dev
    {{- include "isthmus.webhook" . | nindent 4 }}
    namespaceSelector:
      matchExpressions:
        - {key: istio-injection, operator: In, values: [enabled]}
        - {key: isthmus.dev/inject, operator: DoesNotExist}
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: {{ toJson $excluded }}}
    objectSelector:
      matchExpressions:
        - {key: isthmus.dev/inject, operator: DoesNotExist}
        - {key: sidecar.istio.io/inject, operator: NotIn, values: ["false"]}
  - name: pods.istio.isthmus.dev
    {{- include "isthmus.webhook" . | nindent 4 }}
    namespaceSelector:
      matchExpressions:
        - {key: istio-injection, operator: NotIn, values: [enabled{{ if $isIstio }}, disabled{{ end }}]}
        - {key: isthmus.dev/inject, operator: DoesNotExist}
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: {{ toJson $excluded }}}
    objectSelector:
      matchExpressions:
        - {key: isthmus.dev/inject, operator: DoesNotExist}
        - {key: sidecar.istio.io/inject, operator: In, values: ["true"]}
  {{- if $isIstio }}
  {{- range $scope := list "namespaces" "pods" }}
  - name: {{ $scope }}.revision.isthmus.dev
    {{- include "isthmus.webhook" $ | nindent 4 }}
    namespaceSelector:
      matchExpressions:
        - {key: istio.io/rev, operator: {{ ternary "DoesNotExist" "Exists" (eq $scope "pods") }}}
        - {key: istio-injection, operator: DoesNotExist}
        - {key: isthmus.dev/inject, operator: DoesNotExist}
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: {{ toJson $excluded }}}
    objectSelector:
      matchExpressions:
        {{- if eq $scope "pods" }}
        - {key: istio.io/rev, operator: Exists}
        {{- end }}
        - {key: isthmus.dev/inject, operator: DoesNotExist}
        - {key: sidecar.istio.io/inject, operator: NotIn, values: ["true", "false"]}
  {{- end }}
  {{- end }}
  {{- end }}
  {{- if include "isthmus.hasAmbient" . }}
  {{- /* Last, because a sidecar has priority. */}}
  {{- range $domain := ternary (list "isthmus.dev" "istio.io") (list "isthmus.dev") .Values.ambient.istioLabel }}
  {{- range $scope := list "namespaces" "pods" }}
  - name: {{ $scope }}.ambient.{{ $domain }}
    {{- include "isthmus.webhook" $ | replace "/inject" "/ambient" | nindent 4 }}
    namespaceSelector:
      matchExpressions:
        - {key: {{ $domain }}/dataplane-mode, operator: {{ ternary "NotIn" "In" (eq $scope "pods") }}, values: [ambient]}
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: {{ toJson $excluded }}}
    objectSelector:
      matchExpressions:
        - {key: {{ $domain }}/dataplane-mode, {{ ternary "operator: In, values: [ambient]" "operator: NotIn, values: [none]" (eq $scope "pods") }}}
  {{- end }}
  {{- end }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: isthmus-sidecars
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [pods], verbs: [get, list, watch]}
  {{- if include "isthmus.hasAmbient" . }}
  - {apiGroups: [""], resources: [pods/status], verbs: [patch]}
  {{- end }}
  {{- if dig "ambient" "machines" false .Values.AsMap }}
  - {apiGroups: [networking.istio.io], resources: [workloadentries], verbs: [patch]}
  {{- end }}
  {{- if and (or .Values.sidecars.readSecrets (dig "ambient" "machines" false .Values.AsMap)) (include "isthmus.readsAllSecrets" .) }}
  - {apiGroups: [""], resources: [secrets], verbs: [get]}
  {{- end }}
  - {apiGroups: [gateway.networking.k8s.io], resources: [httproutes/status, grpcroutes/status], verbs: [patch]}
  - {apiGroups: [""], resources: [configmaps], verbs: [create]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [isthmus-ca], verbs: [get, watch, update, patch]}
  - apiGroups: [admissionregistration.k8s.io]
    resources: [mutatingwebhookconfigurations]
    resourceNames: [isthmus-sidecars]
    verbs: [get, watch, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: isthmus-sidecars
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: isthmus-sidecars}
subjects:
  - {kind: ServiceAccount, name: isthmus-agent, namespace: {{ .Release.Namespace }}}
{{- end }}
