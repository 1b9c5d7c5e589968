# Two Applications for each directory in clusters/. Replace the URL twice. Argo CD must know each cluster by the name of its directory.
apiVersion: argoproj.io/v1alpha1
kind: ApplicationSet
metadata:
  name: isthmus
  namespace: argocd
spec:
  goTemplate: true
  goTemplateOptions: [missingkey=error]
  # The deletion of a directory does not uninstall its cluster.
  syncPolicy:
    preserveResourcesOnDeletion: true
  generators:
    - matrix:
        generators:
          - git:
              repoURL: https://git.example/fleet.git
              revision: HEAD
              directories:
                - path: clusters/*
          - list:
              elements:
                - {release: isthmus, part: agent}
                - {release: isthmus-server, part: server}
  template:
    metadata:
      name: "{{.release}}-{{.path.basename}}"
    spec:
      project: default
      destination:
        name: "{{.path.basename}}"
        namespace: "@NAMESPACE@"
      source:
        repoURL: https://git.example/fleet.git
        targetRevision: HEAD
        path: chart
        helm:
          releaseName: "{{.release}}"
          valueFiles:
            - /values/common.yaml
            - "/values/{{.part}}s.yaml"
            - "/{{.path.path}}/{{.part}}.yaml"
      syncPolicy:
        automated: {prune: true, selfHeal: true}
        syncOptions: [CreateNamespace=true, ServerSideApply=true]
