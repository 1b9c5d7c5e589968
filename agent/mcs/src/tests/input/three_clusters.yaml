# Exporters are this cluster, another one, and one with an expired lease.
kind: Federation
expired: [south]
exports:
- {cluster: east, service: demo/echo, age: 1, ports: ["http:80/TCP", "dns:53/UDP"], affinity: 10}
- {cluster: south, service: demo/echo, age: 2, ports: ["http:80/TCP", "dns:53/UDP"], affinity: 10}
- {cluster: west, service: demo/echo, age: 3, ports: ["http:80/TCP", "dns:53/UDP"], affinity: 10}
# The namespace does not exist in this cluster, or the scope excludes it.
- {cluster: west, service: elsewhere/echo, ports: ["http:80/TCP"]}
- {cluster: west, service: demo/hidden, ports: ["http:80/TCP"], scope: [south]}
---
kind: Namespace
metadata: {name: demo}
---
kind: ServiceExport
metadata: {name: echo, namespace: demo}
