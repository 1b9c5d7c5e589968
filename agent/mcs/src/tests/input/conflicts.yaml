# This cluster has the newest export. It conflicts in every field; another exporter is headless.
kind: Federation
exports:
- cluster: west
  service: demo/echo
  age: 1
  ports: ["http:80/TCP", "admin:9000/TCP"]
  affinity: 10
  distribution: PreferClose
  labels: {team: one}
  annotations: {example.com/a: "1"}
- {cluster: south, service: demo/echo, age: 2, headless: true, ports: ["http:80/TCP"], affinity: 20}
- {cluster: east, service: demo/echo, age: 3, ports: ["http:8080/TCP", "extra:81/TCP"], local: true}
---
kind: Namespace
metadata: {name: demo}
---
kind: ServiceExport
metadata: {name: echo, namespace: demo, generation: 4}
status:
  conditions:
  - {type: Valid, status: "True", reason: Valid, message: "The Service can be exported.", observedGeneration: 3, lastTransitionTime: "2025-01-01T00:00:00Z"}
  - {type: Conflict, status: "False", reason: NoConflicts, message: "All exporters agree.", observedGeneration: 3, lastTransitionTime: "2025-01-01T00:00:00Z"}
  - {type: example.com/Other, status: "True", reason: Theirs, message: "", lastTransitionTime: "2025-01-01T00:00:00Z"}
