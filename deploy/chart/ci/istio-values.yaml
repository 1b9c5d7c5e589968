# An agent in a cluster that comes from Istio.
cluster: east
clusterset: lab
servers: ["fed.example:7400"]
semantics: istio
sidecars: {enabled: true, istio: true, envoyFilterNamespaces: [shop], trustDomainAliases: [west.lab], clusterLocalFailover: true}
ingress:
  enabled: true
  istioClass: true
  topology: {trustedProxies: 2}
  gateways:
    - name: partners
      namespace: edge
      labels: {app.kubernetes.io/name: partners}
      ports: [{port: 443, targetPort: 8443}]
      topology: {proxyProtocol: true}
      parameters: {replicas: 3, resources: {limits: {cpu: 1}}, serviceAnnotations: {example.com/lbType: internal}}
