//! `isthmus install --dry-run` on the Nodes, system objects and emulated admission rules in
//! `platforms/`. These are written from the sources that they name; none was captured at a
//! provider.
#![allow(
    clippy::indexing_slicing,
    reason = "a test knows the objects that it made itself"
)]

mod cluster;

use anyhow::ensure;
use serde_json::{Value, json};

use self::cluster::{Cluster, Run};

const MESH: &str = "--set=sidecars.enabled=true,ambient.enabled=true";
const ON_OPENSHIFT: &str = "--system-namespace=openshift-mesh --set=sidecars.enabled=true";

/// A command on the objects of `files`. Its output has each of the `texts`, except those that start
/// with `!`.
struct Case {
    files: &'static [&'static str],
    arguments: &'static str,
    succeeds: bool,
    texts: &'static [&'static str],
}

const fn passes(
    files: &'static [&'static str],
    arguments: &'static str,
    texts: &'static [&'static str],
) -> Case {
    Case {
        files,
        arguments,
        succeeds: true,
        texts,
    }
}

const fn fails(
    files: &'static [&'static str],
    arguments: &'static str,
    texts: &'static [&'static str],
) -> Case {
    Case {
        files,
        arguments,
        succeeds: false,
        texts,
    }
}

#[rustfmt::skip]
const CASES: &[Case] = &[
    passes(&["eks"], "--skip-check=storage", &["test: eks\n", "load-balancer-type: nlb", "scheme: internal", "only private networks", "CoreDNS add-on"]),
    passes(&["eks-ipv6"], "--load-balancer=public", &["test: eks-ipv6, bottlerocket\n", "[::]:7400", "dualstack", "internet-facing", "!balancer-internal", "!only private"]),
    passes(&["eks-auto"], "", &["test: eks-auto\n", "Class: eks.amazonaws.com/nlb", "scheme: internal", "!load-balancer-type", "check_dns = false"]),
    passes(&["gke"], MESH, &["test: gke\n", "load-balancer-type: Internal", "/home/kubernetes/bin", "manage_coredns = true"]),
    passes(&["gke-dataplane-v2"], "--set=gateway.service.annotations.own=a,gateway.service.loadBalancerClass=own,server.service.loadBalancerSourceRanges={10.0.0.0/8}",
        &["gke-dataplane-v2, gke-cloud-dns\n", "own: a", "- 10.0.0.0/8", "!load-balancer-type", "!only private", "NodeLocal DNSCache"]),
    passes(&["gke-autopilot"], "", &["test: gke-autopilot\n", "type: LoadBalancer", "!namespace: kube-system"]),
    fails(&["gke-autopilot"], "--platform=gke", &["test: gke\n", "kube-system is managed", "(check objects)"]),
    passes(&["aks"], "", &["test: aks\n", "azure-load-balancer-internal"]),
    passes(&["aks"], "--relay --server-address=fed.example --set=server.service.apiPort=443,gateway.service.port=443,httpProxy.url=http://a:b@proxy.example",
        &["servers = [\"fed.example:443\"]", "api-external, port: 443", "relay = true", "http_proxy = true", "!kind: Secret"]),
    fails(&["aks"], "--set=connectivity.inbound=false", &["cannot run a federation server"]),
    passes(&["aks-automatic"], MESH, &["test: aks-automatic\n", "namespace: \"isthmus-node\"", "!namespace: kube-system", "deployment safeguards"]),
    passes(&["k3s"], MESH, &["test: k3s\n", "type: LoadBalancer", "/var/lib/rancher/k3s/data/cni", "!only private"]),
    passes(&["k3s"], "--set=ambient.enabled=true,ambient.cni.confDir=/own", &["/k3s/data/cni", "\"/own\"", "!/k3s/agent/etc"]),
    passes(&["rke2"], "", &["test: rke2\n", "10.0.0.11:30400", "!type: LoadBalancer", "!manage_coredns = true"]),
    fails(&["rke2"], "--load-balancer=internal --set=gateway.service.type=LoadBalancer", &["no setting is known that makes it internal"]),
    passes(&["talos"], "--set=sidecars.enabled=true", &["test: talos\n", "name: isthmus-capture"]),
    fails(&["microk8s"], MESH, &["test: microk8s, calico\n", "bpfConnectTimeLoadBalancing=Disabled", "(check socket-lb)"]),
    fails(&["kubeadm"], MESH, &["test: kubeadm, cilium\n", "socketLB.hostNamespaceOnly=true", "cni.exclusive=false", "(check cni)"]),
    passes(&["kubeadm"], "--set=ambient.enabled=true --skip-check=socket-lb,cni", &["corp.internal", "!socketLB"]),
    fails(&["kind"], "--skip-check=storag", &["possible values", "agent-writes"]),
    passes(&["kind"], "--set=sidecars.enabled=true", &["test: kind\n", "172.18.0.2:30400", "use the namespace default", "!name: isthmus-capture", "!warning"]),
    fails(&["kind", "strict"], "", &["service accounts may not write slices", "(check agent-writes)", "create the namespace isthmus-system"]),
    passes(&["kind", "strict"], "--system-namespace=strict --set=sidecars.enabled=true", &["name: isthmus-capture", "networkPolicy.enabled=true"]),
    fails(&["kind", "strict"],
        "--system-namespace=strict --load-balancer=public --set=agent.data.kind=hostPath,gateway.resources.limits.memory=5Gi",
        &["(check objects)", "(check pods)", "violates PodSecurity", "limits.memory=5Gi", "services.loadbalancers=1"]),
    fails(&["openshift"], "--system-namespace=openshift-mesh --set=agent.podSecurityContext.runAsUser=65532", &["runAsUser must be in the range", "(check pods)"]),
];

fn mismatch(case: &Case, run: &Run) -> Option<String> {
    let has = |text: &str| run.messages.contains(text) || run.manifests.contains(text);
    let is_wrong = |text: &&&str| text.strip_prefix('!').map_or_else(|| !has(text), has);
    let wrong: Vec<_> = case.texts.iter().filter(is_wrong).collect();

    if run.succeeded != case.succeeds || !wrong.is_empty() {
        Some(format!(
            "{:?} {}: wrong: {wrong:?}\n{}",
            case.files, case.arguments, run.messages
        ))
    } else {
        None
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn install_suits_each_platform_and_changes_nothing() -> anyhow::Result<()> {
    let mut cluster = Cluster::start().await?;
    let mut mismatches = Vec::new();
    let mut loaded = [].as_slice();

    for case in CASES {
        if case.files != loaded {
            cluster.load(case.files).await?;
            loaded = case.files;
        }

        let mark = cluster.api.audit_mark()?;
        mismatches.extend(mismatch(case, &cluster.install(case.arguments)?));

        for write in cluster
            .api
            .audit_writes(&mark)?
            .iter()
            .filter(|write| !write.user.username.starts_with("system:"))
        {
            ensure!(
                write.request_uri.contains("dryRun=All"),
                "{}",
                write.brief()
            );
        }
    }

    ensure!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    role_of_the_agent_decides_on_openshift(&cluster).await?;
    cluster.api.stop().await;
    Ok(())
}

/// Once the agent has permissions, the dry run uses only these.
async fn role_of_the_agent_decides_on_openshift(cluster: &Cluster) -> anyhow::Result<()> {
    let expect = |case: Case| {
        let run = cluster.install(case.arguments)?;
        mismatch(&case, &run).map_or(Ok(run), |mismatch| Err(anyhow::anyhow!(mismatch)))
    };

    let run = expect(passes(
        &[],
        ON_OPENSHIFT,
        &[
            "test: openshift\n",
            "name: isthmus-capture",
            "permissions of your groups",
        ],
    ))?;

    let objects: Vec<Value> = serde_saphyr::from_multiple(&run.manifests)?;
    let is_role =
        |it: &&Value| it["kind"] == "ClusterRole" && it["metadata"]["name"] == "isthmus-agent";

    let rules = objects
        .iter()
        .find(is_role)
        .map(|role| role["rules"].to_string())
        .unwrap_or_default();

    let rbac = |kind: &str| json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": kind, "metadata": {"name": "copy"}});
    let mut role = rbac("ClusterRole");
    let mut binding = rbac("ClusterRoleBinding");
    binding["roleRef"] =
        json!({"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "copy"});
    binding["subjects"] =
        json!([{"kind": "ServiceAccount", "name": "isthmus-agent", "namespace": "openshift-mesh"}]);
    cluster.objects.apply(binding).await?;

    for (rules, case) in [
        (
            rules.replace("endpointslices/restricted", "other"),
            fails(
                &[],
                ON_OPENSHIFT,
                &["as the agent\n", "address is not allowed"],
            ),
        ),
        (rules, passes(&[], ON_OPENSHIFT, &["as the agent\n"])),
    ] {
        role["rules"] = serde_json::from_str(&rules)?;
        cluster.objects.apply(role.clone()).await?;
        expect(case)?;
    }

    Ok(())
}
