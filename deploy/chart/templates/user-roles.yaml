{{- /* Bind these to the users of `isthmus login`. They have no effect until an administrator lets this cluster grant roles. */}}
{{- if and .Values.agent.enabled .Values.agent.write }}
{{- $roles := dict "viewer" "viewer" "operator" "operator" "admin" "admin" }}
{{- range dig "login" "operatorsOf" list .Values.AsMap }}
{{- $_ := set $roles (printf "operator-%s" .) (printf "operator:%s" .) }}
{{- end }}
{{- range $name, $role := $roles }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: isthmus-{{ $name }}
  labels:
    {{- include "isthmus.labels" $ | nindent 4 }}
rules:
  - {apiGroups: [login.isthmus.dev], resources: [roles], resourceNames: [{{ quote $role }}], verbs: [use]}
  - {apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests], verbs: [create, get]}
{{- end }}
{{- end }}
