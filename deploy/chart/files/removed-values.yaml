# Values that release 0.5 accepts and this chart rejects, with the step to take. An entry with `value` rejects only that value.
# The CLI deletes them from the stored values of a release.
- key: compatibilityVersion
  step: all installations have the same defaults; read which of them change, set exports.byLabel to off or namespaces, and remove it
- key: imports.addresses
  step: &vips pods use only cluster IPs; if they still use VIPs, finish the switch on release 0.5, and then remove it
- key: imports.keepVips
  step: *vips
- key: login.apiGroup
  step: add the API group login.isthmus.dev to your own RBAC rules for roles, and remove it
- key: globalDns.ownPods
  step: the name server always has its own pods; remove it, and upgrade one cluster at a time
- key: server.drainsAreLastResort
  value: false
  step: add --fence to each isthmus drain that must be a fence, and set it to true
- key: sidecars.clientAddress
  value: pod
  step: &address check the rules of your applications that name the addresses of clients, and set it to fixed or original
- key: ambient.clientAddress
  value: pod
  step: *address
- {key: exports.byLabel, value: auto, step: set it to off or namespaces}
- {key: podVips, value: auto, step: "remove it; the default is true"}
- {key: imports.preferZone, value: auto, step: "remove it; the default is true"}
- {key: gateway.accessLog, value: auto, step: "remove it; the default is errors"}
- {key: sidecars.clientAddress, value: auto, step: "remove it; the default is fixed"}
- {key: ambient.clientAddress, value: auto, step: "remove it; the default is original"}
