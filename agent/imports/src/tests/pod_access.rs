use std::net::IpAddr;

use agent_ir::GatewayEncoder;
use agent_ir::dns::DnsKind;
use federation_model::IpFamily;

use super::fixture::{Clusterset, config, facts};
use crate::pod_access::{LocalPath, PodAccess, ServiceAccess};
use crate::{DesiredState, FailoverContext, PlanConfig, plan};

const CLUSTER_IP: &str = "10.96.0.9";
const VIP: &str = "127.241.0.1";

fn echo(spec: &str, endpoint: &str) -> String {
    format!(
        "kind: Namespace\nmetadata: {{name: demo}}\n---
kind: Service\nmetadata: {{name: echo, namespace: demo}}\nspec: {{ports: [{{port: 80}}], {spec}}}\n---
kind: EndpointSlice\nmetadata: {{name: echo, namespace: demo, labels: {{kubernetes.io/service-name: echo}}}}
addressType: IPv4\nports: [{{port: 8080}}]\nendpoints: [{endpoint}]\n---
kind: ServiceExport\nmetadata: {{name: echo, namespace: demo}}"
    )
}

/// The plan of east. Both clusters export the service; `local` is the endpoint in east. Without
/// `access`, the agent writes no derived Services.
fn plan_with(spec: &str, local: &str, access: Option<ServiceAccess>) -> DesiredState {
    let east = echo(spec, local);
    let west = echo(spec, "{addresses: [10.2.0.1], hostname: echo-0}");
    let clusterset = Clusterset::new(&[("east", &east), ("west", &west)]);
    let pod_access = match access {
        Some(access) => PodAccess {
            has_derived_services: true,
            services: [("demo/echo".parse().unwrap(), access)].into(),
            ..PodAccess::default()
        },
        None => PodAccess::default(),
    };
    let config = PlanConfig {
        pod_access,
        ..config("east")
    };

    plan(
        &clusterset.view,
        &clusterset.locals[&facts("east").cluster],
        &config,
        &FailoverContext::default(),
    )
}

fn access(local_path: LocalPath) -> ServiceAccess {
    ServiceAccess {
        cluster_ips: vec![CLUSTER_IP.parse().unwrap()],
        local_path,
        ..ServiceAccess::default()
    }
}

fn texts(addresses: &[IpAddr]) -> Vec<String> {
    addresses.iter().map(ToString::to_string).collect()
}

#[test]
fn name_resolves_to_the_cluster_ip_if_the_agent_writes_derived_services() {
    for (access, expected) in [
        (None, Some(VIP)),
        (Some(access(LocalPath::Gateway)), Some(CLUSTER_IP)),
        (Some(access(LocalPath::BecomingDirect)), Some(CLUSTER_IP)),
        // A client would cache a VIP that leads nowhere.
        (Some(ServiceAccess::default()), None),
    ] {
        let dns = plan_with("type: ClusterIP", "", access.clone()).dns;
        let kind = dns.services.values().next().map(|service| &service.kind);
        let expected = expected.map(|address| DnsKind::Vip(vec![address.parse().unwrap()]));
        assert_eq!(kind, expected.as_ref(), "{access:?}");
    }
}

#[test]
fn clients_of_isolated_pods_get_no_address_of_another_family() {
    let [v4, v6] = [CLUSTER_IP, "fd00::9"].map(|address| address.parse().unwrap());
    let addresses = |only_family| {
        let access = ServiceAccess {
            cluster_ips: vec![v4, v6],
            local_path: LocalPath::Direct,
            only_family,
            ..ServiceAccess::default()
        };
        access.addresses()
    };

    assert_eq!(
        (addresses(None), addresses(Some(IpFamily::IPv6))),
        (vec![v4, v6], vec![v6])
    );
}

#[test]
fn proxies_know_both_addresses_and_gateways_get_only_the_vip() {
    let clusterset = plan_with("type: ClusterIP", "", Some(access(LocalPath::Gateway))).clusterset;

    assert_eq!(
        texts(&clusterset.imports.values().next().unwrap().port.vip),
        [VIP, CLUSTER_IP]
    );

    assert_eq!(
        texts(
            &GatewayEncoder::default()
                .encode(&clusterset)
                .egress
                .values()
                .next()
                .unwrap()
                .vip
        ),
        [VIP]
    );
}

#[test]
fn clients_reach_isolated_pods_directly_and_other_clusters_through_the_gateways() {
    let unready = "{addresses: [10.1.0.1], conditions: {ready: false}}";

    let ready = "{addresses: [10.1.0.1]}";
    for (local, path, direct, through_gateways) in [
        (ready, LocalPath::Gateway, vec![], vec!["east", "west"]),
        (
            ready,
            LocalPath::BecomingDirect,
            vec!["10.1.0.1:8080"],
            vec!["east", "west"],
        ),
        (
            ready,
            LocalPath::Direct,
            vec!["10.1.0.1:8080"],
            vec!["west"],
        ),
        (unready, LocalPath::Direct, vec![], vec!["west"]),
    ] {
        let plan = plan_with("type: ClusterIP", local, Some(access(path)));
        let pods = plan.direct.values().flat_map(|pods| pods.iter());
        let pods = pods.flat_map(|pod| {
            pod.ports
                .values()
                .map(|port| format!("{}:{port}", pod.address))
        });
        assert_eq!(Vec::from_iter(pods), direct, "{local} {path:?}");

        let gateway = GatewayEncoder::default().encode(&plan.clusterset);
        let targets = gateway
            .egress
            .values()
            .flat_map(|port| port.groups.iter())
            .flat_map(|group| &group.targets);

        assert_eq!(
            Vec::from_iter(targets.map(|target| target.cluster.as_str())),
            through_gateways,
            "{local} {path:?}"
        );
    }
}

#[test]
fn headless_import_lists_the_endpoints_of_its_dns_records() {
    let direct = |access| plan_with("clusterIP: None", "", access).direct;
    assert!(direct(None).is_empty());

    let by_import = direct(Some(ServiceAccess::default()));
    let endpoints = by_import.values().next().unwrap();
    assert_eq!(
        Vec::from_iter(
            endpoints
                .iter()
                .map(|endpoint| endpoint.hostname.as_deref())
        ),
        [Some("echo-0-west")]
    );
}
