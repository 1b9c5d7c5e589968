kind: Federation
exports:
- {cluster: west, service: demo/theirs, ports: ["http:80/TCP"]}
- {cluster: west, service: going/echo, ports: ["http:80/TCP"]}
- {cluster: east, service: demo/refused, ports: [":80/TCP"], not_sent: true}
- {cluster: east, service: demo/waiting, ports: [":80/TCP"], not_sent: true}
invalid:
  demo/nothing: NoService
  demo/elsewhere: InvalidServiceType
  demo/many: "spec.ports: 300 ports, at most 128 are allowed"
  going/echo: "metadata.namespace: there is no Namespace going"
publish_states:
  demo/refused: "cluster east may not export from namespace demo"
  demo/waiting: pending
---
kind: Namespace
metadata: {name: demo}
---
kind: Namespace
metadata: {name: going, deletionTimestamp: "2026-01-01T00:00:00Z"}
---
kind: ServiceImport
metadata: {name: theirs, namespace: demo, labels: {app.kubernetes.io/managed-by: another}}
spec: {type: Headless, ports: []}
---
kind: ServiceImport
metadata: {name: old, namespace: demo, labels: {app.kubernetes.io/managed-by: isthmus}}
spec: {type: Headless, ports: []}
---
kind: ClusterProperty
metadata: {name: clusterset.k8s.io}
spec: {value: by-hand}
---
kind: ServiceExport
metadata: {name: nothing, namespace: demo}
---
kind: ServiceExport
metadata: {name: elsewhere, namespace: demo}
---
kind: ServiceExport
metadata: {name: many, namespace: demo}
---
kind: ServiceExport
metadata: {name: refused, namespace: demo}
---
kind: ServiceExport
metadata: {name: waiting, namespace: demo}
---
kind: ServiceExport
metadata: {name: echo, namespace: going}
---
kind: ServiceExport
metadata: {name: unchecked, namespace: demo}
