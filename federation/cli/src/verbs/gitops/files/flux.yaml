# The two releases of one cluster. Apply this directory with a Kustomization that sets the name of the cluster:
#   postBuild: {substitute: {cluster: east}}
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata:
  name: isthmus
  namespace: flux-system
spec:
  interval: 10m
  releaseName: isthmus
  targetNamespace: "@NAMESPACE@"
  storageNamespace: "@NAMESPACE@"
  # The pods become ready only when the Secrets and a majority of the servers exist.
  install: {createNamespace: true, disableWait: true}
  upgrade: {disableWait: true}
  chart:
    spec:
      chart: ./chart
      sourceRef: {kind: GitRepository, name: flux-system}
      reconcileStrategy: Revision
      valuesFiles:
        - chart/values.yaml
        - values/common.yaml
        - values/agents.yaml
        - clusters/${cluster}/agent.yaml
---
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata:
  name: isthmus-server
  namespace: flux-system
spec:
  interval: 10m
  releaseName: isthmus-server
  targetNamespace: "@NAMESPACE@"
  storageNamespace: "@NAMESPACE@"
  install: {createNamespace: true, disableWait: true}
  upgrade: {disableWait: true}
  chart:
    spec:
      chart: ./chart
      sourceRef: {kind: GitRepository, name: flux-system}
      reconcileStrategy: Revision
      valuesFiles:
        - chart/values.yaml
        - values/common.yaml
        - values/servers.yaml
        - clusters/${cluster}/server.yaml
