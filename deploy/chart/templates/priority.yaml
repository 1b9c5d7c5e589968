{{- if and .Values.priorityClass .Values.priorityClass.create }}
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: {{ include "isthmus.priorityClass" . }}
  labels:
    {{- include "isthmus.labels" . | nindent 4 }}
# The highest value below the system classes, which some providers allow only in kube-system.
value: 1000000000
description: Components of the service mesh. Other pods depend on them.
{{- end }}
