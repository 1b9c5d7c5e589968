# The platforms that `install`, `join` and `upgrade` know. Guide: docs/operations/platforms.md.
#
# Each row that matches applies, with its `base`. Later rows win. The fields of a row:
#   detect        conditions, of which one must hold; `unless`: conditions, of which none may hold
#   addon         the row describes a part of the cluster, so it is also detected with --platform
#   values        chart values for new installations
#   loadBalancer  the platform creates load balancers: the values of each new Service, and more for `internal` and `public`
#   dnsBackend    the argument of `isthmus-agent coredns print --backend`
#   notes         a warning and its next step; with `check`, a new installation fails. `feature` and `when` restrict a note
# A condition holds if one object of its kind matches all patterns in `fields` and none in `except`. The keys are JSON pointers.
# The kind Cluster has `versions` (of the API server and the kubelets) and `ipv6`.

# What the conditions read beside Nodes and Services, as arguments of `kubectl get`. One unknown kind empties its line.
objects:
  - [--namespace=kube-system, daemonset/anetd, deployment/kube-dns, configmap/kubeadm-config, configmap/rke2-coredns-rke2-coredns,
     crd/nodeclasses.eks.amazonaws.com, crd/allowlistedworkloads.auto.gke.io, crd/clusterversions.config.openshift.io]
  - [configmaps, --all-namespaces, --field-selector=metadata.name=cilium-config]
  - [felixconfigurations.crd.projectcalico.org/default]
  - [validatingadmissionpolicies/aks-managed-protect-system-namespaces]

platforms:
  - name: generic
    sources: [No assumptions; for --platform]

  - name: aws
    detect: [{kind: Node, fields: {/spec/providerID: "^aws:"}}]
    loadBalancer:
      # The default is a Classic Load Balancer, which closes idle connections in spite of TCP keepalive.
      service: {annotations: {service.beta.kubernetes.io/aws-load-balancer-type: nlb}}
      # The cloud controller reads the first annotation, the AWS Load Balancer Controller prefers the second.
      internal:
        annotations:
          service.beta.kubernetes.io/aws-load-balancer-internal: "true"
          service.beta.kubernetes.io/aws-load-balancer-scheme: internal
      public: {annotations: {service.beta.kubernetes.io/aws-load-balancer-scheme: internet-facing}}
    sources: ["kubernetes-sigs/aws-load-balancer-controller: docs/guide/service/annotations.md"]

  - name: eks
    base: aws
    detect: [{kind: Cluster, fields: {/versions: "-eks-"}}]
    notes:
      - when: [{kind: Deployment, name: coredns}]
        cause: an update of the CoreDNS add-on removes clusterset.local for up to two minutes
        next: to avoid that, put the zone into the values of the add-on; see docs/tasks/dns.md
    sources: ["awsdocs/amazon-eks-user-guide: workloads/network-load-balancing.adoc"]

  - name: eks-ipv6
    base: eks
    detect: [{kind: Cluster, fields: {/versions: "-eks-", /ipv6: "true"}}]
    values:
      listenAddress: "[::]"
      # A load balancer with pods as targets needs up to five minutes to register a pod (aws-load-balancer-controller#1834).
      gateway: &pods-as-targets {minReadySeconds: 300, preStopSeconds: 180}
    loadBalancer:
      service:
        annotations:
          service.beta.kubernetes.io/aws-load-balancer-type: external
          service.beta.kubernetes.io/aws-load-balancer-nlb-target-type: ip
          service.beta.kubernetes.io/aws-load-balancer-ip-address-type: dualstack
    notes:
      - cause: only the AWS Load Balancer Controller and Auto Mode create load balancers for IPv6 pods
        next: make sure that the cluster has one of them
    sources: ["awsdocs/amazon-eks-user-guide: workloads/network-load-balancing.adoc"]

  - name: eks-auto
    base: eks
    detect: [{kind: CustomResourceDefinition, name: nodeclasses.eks.amazonaws.com}]
    # Its nodes run Bottlerocket.
    values: {dns: {coredns: none}, ambient: {cni: {enabled: false}}, gateway: *pods-as-targets}
    loadBalancer:
      service:
        loadBalancerClass: eks.amazonaws.com/nlb
        annotations: {service.beta.kubernetes.io/aws-load-balancer-type: null}
      internal: {annotations: {service.beta.kubernetes.io/aws-load-balancer-internal: null}}
    notes:
      - &no-plugin
        feature: ambient
        cause: ambient mode runs without its CNI plugin on this platform
        next: replace running pods after their namespace has joined; see docs/reference/ambient.md
    sources:
      - "awsdocs/amazon-eks-user-guide: automode/auto-configure-nlb.adoc, automode/auto-networking.adoc"
      - "Third-party listings, for the CRD"

  - name: gcp
    detect: [{kind: Node, fields: {/spec/providerID: "^gce:"}}]
    loadBalancer:
      # Otherwise, clusters in other regions cannot connect to an internal load balancer. A public one ignores it.
      service: {annotations: {networking.gke.io/internal-load-balancer-allow-global-access: "true"}}
      internal: {annotations: {networking.gke.io/load-balancer-type: Internal}}
    sources: ["kubernetes/cloud-provider-gcp: providers/gce/gce_annotations.go"]

  - name: gke
    base: gcp
    detect: [{kind: Cluster, fields: {/versions: "-gke"}}]
    values: {dns: {coredns: manage}, ambient: {cni: {binDir: /home/kubernetes/bin}}}
    dnsBackend: kube-dns
    sources:
      - "istio/istio: manifests/charts/istio-cni/templates/daemonset.yaml"
      - https://cloud.google.com/kubernetes-engine/docs/how-to/kube-dns

  - name: gke-dataplane-v2
    base: gke
    detect: [{kind: DaemonSet, name: anetd}]
    notes:
      - feature: mesh
        cause: Dataplane V2 is Cilium, and GKE manages its settings
        next: rely on the check socket-lb at the end of the installation
    sources: ["https://cloud.google.com/kubernetes-engine/docs/concepts/dataplane-v2"]

  - name: gke-cloud-dns
    base: gke
    # No object shows Cloud DNS while kube-dns still runs.
    detect: [{kind: Deployment, name: kube-dns, fields: {/spec/replicas: "^0$", /metadata/labels: addonmanager}}]
    notes:
      - cause: Cloud DNS may not reach the agent, which has only a ClusterIP
        next: if the check dns fails, enable NodeLocal DNSCache, or use --set dns.coredns=none; see docs/tasks/dns.md
    sources: ["https://cloud.google.com/kubernetes-engine/docs/how-to/cloud-dns"]

  - name: gke-autopilot
    base: gke
    detect: [{kind: CustomResourceDefinition, name: allowlistedworkloads.auto.gke.io}]
    # Standard clusters have this CRD too. The names of Autopilot's nodes start with gk3; no first-party source confirms that.
    unless: [{kind: Node, fields: {/metadata/name: "^gke-"}}]
    values: {dns: {coredns: none}}
    notes:
      - feature: mesh
        check: pods
        cause: GKE Autopilot forbids the privileges that sidecars and ambient mode need
        next: omit sidecars.enabled and ambient.enabled, or use a Standard cluster
    sources:
      - https://cloud.google.com/kubernetes-engine/docs/concepts/autopilot-security
      - "GoogleContainerTools/kpt-config-sync: pkg/util/autopilot.go"
      - https://github.com/GoogleCloudPlatform/anthos-service-mesh-packages/pull/1366

  - name: azure
    detect: [{kind: Node, fields: {/spec/providerID: "^azure:"}}]
    loadBalancer:
      internal: {annotations: {service.beta.kubernetes.io/azure-load-balancer-internal: "true"}}
    sources: ["MicrosoftDocs/azure-aks-docs: internal-lb.md"]

  - name: aks
    base: azure
    detect: [{kind: Node, fields: {/metadata/labels/kubernetes.azure.com~1cluster: "."}}]
    dnsBackend: coredns-custom
    sources: ["MicrosoftDocs/azure-aks-docs: use-labels.md, coredns-custom.md"]

  - name: aks-automatic
    base: aks
    detect: [{kind: ValidatingAdmissionPolicy, name: aks-managed-protect-system-namespaces}]
    values: {dns: {coredns: print}, sidecars: {capture: node}, nodeNamespace: isthmus-node, nodeTolerations: []}
    notes:
      - feature: mesh
        cause: AKS Automatic enforces the baseline pod security standard, which the DaemonSets of Isthmus do not meet
        next: exclude the namespace isthmus-node from the deployment safeguards
    sources: ["MicrosoftDocs/azure-aks-docs: deployment-safeguards.md", "https://github.com/Azure/AKS/issues/5645"]

  - name: openshift
    detect: [{kind: CustomResourceDefinition, name: clusterversions.config.openshift.io}]
    values:
      dns: {coredns: manage}
      sidecars: {capture: node}
      # The plugin does not work with Multus.
      ambient: {cni: {enabled: false}}
    dnsBackend: openshift
    notes: [*no-plugin]
    sources:
      - "istio/istio: manifests/helm-profiles/platform-openshift.yaml"
      - https://docs.openshift.com/container-platform/4.11/authentication/managing-security-context-constraints.html

  - name: k3s
    detect: [{kind: Cluster, fields: {/versions: '\+k3s'}}]
    values: {ambient: {cni: {confDir: /var/lib/rancher/k3s/agent/etc/cni/net.d, binDir: /var/lib/rancher/k3s/data/cni}}}
    dnsBackend: coredns-custom
    sources:
      - "k3s-io/docs: docs/networking/multus-ipams.md"
      - "https://github.com/k3s-io/k3s/issues/11369"
      - "k3s-io/k3s: pkg/cloudprovider/servicelb.go"
      - "https://github.com/k3d-io/k3d/issues/1572"

  - name: rke2
    detect: [{kind: Cluster, fields: {/versions: '\+rke2'}}]
    values: {dns: {coredns: print}}
    dnsBackend: rke2
    sources: ["rancher/rke2-docs: docs/networking/networking_services.md", "Third-party scripts, for the name of the ConfigMap"]

  - name: talos
    detect: [{kind: Node, fields: {/status/nodeInfo/osImage: "^Talos"}}]
    values: {sidecars: {capture: node}}
    sources: ["https://docs.siderolabs.com/kubernetes-guides/security/pod-security"]

  - name: microk8s
    detect: [{kind: Node, fields: {/metadata/labels/microk8s.io~1cluster: "true"}}]
    values: {ambient: {cni: {confDir: /var/snap/microk8s/current/args/cni-network, binDir: /var/snap/microk8s/current/opt/cni/bin}}}
    sources: ["canonical/microk8s: microk8s-resources/default-args/kubelet, containerd-template.toml"]

  - name: kubeadm
    detect: [{kind: ConfigMap, name: kubeadm-config}]
    sources: [The kind lab]

  - name: kind
    base: kubeadm
    detect: [{kind: Node, fields: {/spec/providerID: "^kind:"}}]
    sources: [The kind lab]

  - name: bottlerocket
    addon: true
    detect: [{kind: Node, fields: {/status/nodeInfo/osImage: "^Bottlerocket"}}]
    # A reboot empties /etc/cni.
    values: {ambient: {cni: {enabled: false}}}
    notes: [*no-plugin]
    sources: ["bottlerocket-os/bottlerocket: packages/release/etc-cni.mount"]

  - name: cilium
    addon: true
    detect: [{kind: ConfigMap, name: cilium-config}]
    notes:
      - feature: mesh
        check: socket-lb
        when:
          - {kind: ConfigMap, name: cilium-config, fields: {/data/kube-proxy-replacement: "true|strict"}, except: &host {/data/bpf-lb-sock-hostns-only: "true"}}
          - {kind: ConfigMap, name: cilium-config, fields: {/data/bpf-lb-sock: "true"}, except: *host}
        cause: the socket load balancer of Cilium hides the addresses of Services from proxies, so routes and identities would not apply
        next: set socketLB.hostNamespaceOnly=true in the chart of Cilium, and restart its pods
      - feature: cni-plugin
        check: cni
        when: [{kind: ConfigMap, name: cilium-config, fields: {/data/cni-exclusive: "true"}}]
        cause: Cilium would remove the CNI plugin of ambient mode
        next: set cni.exclusive=false in the chart of Cilium, or use --set ambient.cni.enabled=false
    sources: ["cilium/cilium: Documentation/network/servicemesh/istio.rst", "istio/istio: operator/pkg/apis/validation/validation.go"]

  - name: calico
    addon: true
    detect: [{kind: FelixConfiguration}]
    notes:
      - feature: mesh
        check: socket-lb
        when:
          - kind: FelixConfiguration
            fields: {/spec/bpfEnabled: "true"}
            except: {/spec/bpfConnectTimeLoadBalancing: Disabled, /spec/bpfConnectTimeLoadBalancingEnabled: "false"}
        cause: the connect-time load balancer of Calico hides the addresses of Services from proxies, so routes and identities would not apply
        next: set bpfConnectTimeLoadBalancing=Disabled and bpfHostNetworkedNATWithoutCTLB=Enabled in the FelixConfiguration default
    sources: ["projectcalico/calico: the CRD FelixConfiguration", "istio/istio: operator/pkg/apis/validation/validation.go"]
