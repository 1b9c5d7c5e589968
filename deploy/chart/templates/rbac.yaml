{{- /* The agent's permissions. A test compares them with agent/kubernetes/src/permissions/rules.rs. `create` has rules of its own,
because it cannot be restricted by object name. */}}
{{- if .Values.agent.enabled }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: isthmus-agent
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: isthmus-agent
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [namespaces, nodes], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [pods], verbs: [list, watch]}
  - {apiGroups: [cilium.io], resources: [ciliumnodes], verbs: [list, watch]}
  - {apiGroups: [""], resources: [services], verbs: [get, list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [get, list, watch]}
  - {apiGroups: [apps], resources: [statefulsets, deployments], verbs: [list, watch]}
  - {apiGroups: [admissionregistration.k8s.io], resources: [validatingwebhookconfigurations, mutatingwebhookconfigurations], verbs: [list, watch]}
  - {apiGroups: [apiregistration.k8s.io], resources: [apiservices], verbs: [list, watch]}
  - {apiGroups: [cilium.io], resources: [ciliumnetworkpolicies, ciliumclusterwidenetworkpolicies], verbs: [get, list, watch]}
  - {apiGroups: [crd.projectcalico.org], resources: [networkpolicies, globalnetworkpolicies], verbs: [get, list, watch]}
  - {apiGroups: [crd.antrea.io], resources: [networkpolicies, clusternetworkpolicies], verbs: [get, list, watch]}
  - {apiGroups: [networking.k8s.aws], resources: [clusternetworkpolicies], verbs: [get, list, watch]}
  - {apiGroups: [policy.networking.k8s.io], resources: [adminnetworkpolicies, baselineadminnetworkpolicies, clusternetworkpolicies], verbs: [get, list, watch]}
  - {apiGroups: [multicluster.x-k8s.io], resources: [serviceexports, serviceimports], verbs: [get, list, watch]}
  - {apiGroups: [about.k8s.io], resources: [clusterproperties], verbs: [get, list, watch]}
  {{- $withStatus := dict
    "isthmus.dev" (list "failoverpolicies" "ratelimitpolicies" "trafficoverrides")
    "security.istio.io" (list "peerauthentications" "authorizationpolicies" "requestauthentications")
    "networking.istio.io" (list "virtualservices" "gateways" "destinationrules" "serviceentries" "workloadentries" "sidecars" "envoyfilters" "proxyconfigs" "workloadgroups")
    "extensions.istio.io" (list "wasmplugins" "trafficextensions")
    "telemetry.istio.io" (list "telemetries") }}
  {{- range $group, $resources := $withStatus }}
  - {apiGroups: [{{ $group }}], resources: [{{ join ", " $resources }}], verbs: [get, list, watch]}
  {{- end }}
  - {apiGroups: [gateway.networking.k8s.io], resources: [httproutes, grpcroutes, tlsroutes, tcproutes, udproutes], verbs: [get, list, watch]}
  - apiGroups: [gateway.networking.k8s.io]
    resources: [gatewayclasses, gateways, listenersets, referencegrants, backendtlspolicies]
    verbs: [get, list, watch]
  - {apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests], verbs: [watch]}
  - {apiGroups: [rbac.authorization.k8s.io], resources: [clusterroles], resourceNames: [isthmus-agent], verbs: [get, watch]}
  {{- /* Ingress gateways, waypoints and machines have Services and EndpointSlices, too. */}}
  {{- if or .Values.agent.write (include "isthmus.deploysEnvoys" .) (dig "ambient" "machines" false .Values.AsMap) }}
  - {apiGroups: [""], resources: [services], verbs: [create, patch, delete]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [create, patch, delete]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices/restricted], verbs: [create]}
  {{- end }}
  {{- if or .Values.agent.write (include "isthmus.hasSidecars" .) }}
  - {apiGroups: [events.k8s.io], resources: [events], verbs: [create, patch]}
  {{- end }}
  {{- if .Values.agent.write }}
  - {apiGroups: [multicluster.x-k8s.io], resources: [serviceexports/status, serviceimports/status], verbs: [patch]}
  - {apiGroups: [multicluster.x-k8s.io], resources: [serviceimports], verbs: [create, patch, delete]}
  - {apiGroups: [about.k8s.io], resources: [clusterproperties], verbs: [create, patch, delete]}
  {{- if ne (include "isthmus.exportByLabel" .) "off" }}
  - {apiGroups: [multicluster.x-k8s.io], resources: [serviceexports], verbs: [create, delete]}
  {{- end }}
  {{- if dig "imports" "createNamespaces" list .Values.AsMap }}
  - {apiGroups: [""], resources: [namespaces], verbs: [create]}
  {{- end }}
  {{- range $group, $resources := $withStatus }}
  - {apiGroups: [{{ $group }}], resources: [{{ join "/status, " $resources }}/status], verbs: [patch]}
  {{- end }}
  - {apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests/approval, certificatesigningrequests/status], verbs: [patch]}
  - {apiGroups: [certificates.k8s.io], resources: [signers], resourceNames: [isthmus.dev/login], verbs: [approve, sign]}
  - {apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews], verbs: [create]}
  {{- end }}
  - {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: isthmus-agent
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: isthmus-agent}
subjects:
  - {kind: ServiceAccount, name: isthmus-agent, namespace: {{ .Release.Namespace }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: isthmus-agent
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [secrets, configmaps], verbs: [create]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [isthmus-agent], verbs: [get, update, patch]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [{{ .Values.agent.join.secret }}], verbs: [get]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [isthmus-ca], verbs: [get, update, patch]}
  - {apiGroups: [""], resources: [services], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: isthmus-agent
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: isthmus-agent}
subjects:
  - {kind: ServiceAccount, name: isthmus-agent, namespace: {{ .Release.Namespace }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: isthmus-replicas
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
rules:
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [isthmus-agent], verbs: [get, watch, update]}
  - {apiGroups: [""], resources: [pods], verbs: [list, watch]}
  - {apiGroups: [""], resources: [pods/status], verbs: [patch]}
  - {apiGroups: [""], resources: [pods/eviction], verbs: [create]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [isthmus-agent], verbs: [watch]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [isthmus-webhook], verbs: [get, watch, patch]}
  - apiGroups: [""]
    resources: [secrets]
    resourceNames:
      {{- range $slot := list "a" "b" }}
      {{- range until (dig "limits" "stateMegabytes" 4 $.Values.agent | int) }}
      - isthmus-state-{{ $slot }}{{ . }}
      {{- end }}
      {{- end }}
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: isthmus-replicas
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: isthmus-replicas}
subjects:
  - {kind: ServiceAccount, name: isthmus-agent, namespace: {{ .Release.Namespace }}}
{{- end }}
