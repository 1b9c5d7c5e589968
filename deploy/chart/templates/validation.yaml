{{- if include "isthmus.hasValidation" . }}
# The agent sets the certificate. With `Ignore`, a missing agent blocks nothing: an invalid policy that gets in fails closed.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: isthmus-validation
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
  {{- include "isthmus.webhookAnnotations" . | nindent 2 }}
webhooks:
  - name: validation.isthmus.dev
    {{- include "isthmus.validatingWebhook" . | nindent 4 }}
    rules:
      - {apiGroups: [isthmus.dev], apiVersions: ["*"], resources: ["*"], operations: [CREATE, UPDATE]}
      - {apiGroups: [multicluster.x-k8s.io], apiVersions: ["*"], resources: [serviceexports], operations: [CREATE, UPDATE]}
      - {apiGroups: [security.istio.io], apiVersions: ["*"], resources: ["*"], operations: [CREATE, UPDATE]}
      {{- if include "isthmus.hasSidecars" . }}
      - apiGroups: [networking.istio.io, telemetry.istio.io, extensions.istio.io]
        apiVersions: ["*"]
        resources: ["*"]
        operations: [CREATE, UPDATE]
      - apiGroups: [gateway.networking.k8s.io]
        apiVersions: ["*"]
        resources: [gateways, httproutes, grpcroutes]
        operations: [CREATE, UPDATE]
      {{- end }}
  {{- if semverCompare ">=1.30-0" .Capabilities.KubeVersion.Version }}
  # Only warns. The API server sends only objects with a label or an annotation that looks like one of Isthmus,
  # before or after the change.
  - name: metadata.isthmus.dev
    {{- include "isthmus.validatingWebhook" . | nindent 4 }}
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system, {{ .Release.Namespace }}]}
    rules:
      - {apiGroups: [""], apiVersions: [v1], resources: [namespaces, services], operations: [CREATE, UPDATE]}
      - {apiGroups: [apps], apiVersions: [v1], resources: [deployments, statefulsets, daemonsets], operations: [CREATE, UPDATE]}
    matchConditions:
      - name: not-from-a-controller
        expression: "!request.userInfo.username.startsWith('system:serviceaccount:kube-system:') && request.userInfo.username != 'system:serviceaccount:{{ .Release.Namespace }}:isthmus-agent'"
      - name: names-isthmus
        expression: >-
          ([dyn(object.metadata)] + (oldObject != null ? [dyn(oldObject.metadata)] : []) +
          (has(object.spec) && has(object.spec.template) && has(object.spec.template.metadata) ? [dyn(object.spec.template.metadata)] : []))
          .exists(m, (has(m.labels) && m.labels.exists(key, key.matches('^[iI][stmhu]{4,7}[./_-]'))) ||
          (has(m.annotations) && m.annotations.exists(key, key.matches('^[iI][stmhu]{4,7}[./_-]'))))
  {{- else }}
  # Without matchConditions, only the two labels get their preview. A selector matches the object before or after the change.
  {{- range $label := list "export" "cluster-local" }}
  - name: {{ $label }}.metadata.isthmus.dev
    {{- include "isthmus.validatingWebhook" $ | nindent 4 }}
    objectSelector:
      matchExpressions:
        - {key: isthmus.dev/{{ $label }}, operator: Exists}
    rules:
      - {apiGroups: [""], apiVersions: [v1], resources: [namespaces, services], operations: [CREATE, UPDATE]}
  {{- end }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: isthmus-validation
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
rules:
  - apiGroups: [admissionregistration.k8s.io]
    resources: [validatingwebhookconfigurations]
    resourceNames: [isthmus-validation]
    verbs: [get, watch, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: isthmus-validation
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: isthmus-validation}
subjects:
  - {kind: ServiceAccount, name: isthmus-agent, namespace: {{ .Release.Namespace }}}
{{- end }}
