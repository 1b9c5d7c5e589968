//! `EndToEnd` mode: the Envoy of the pod terminates mTLS, and both sides verify each other's
//! identity.

use std::net::SocketAddr;

use agent_xds::bootstrap::XdsProtocol;
use agent_xds::{Inbound, NodeMeta};
use multi_cluster_e2e_lab::client::mtls::MtlsClient;
use multi_cluster_e2e_lab::envoy::{self, EnvoySpec};
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::launch::start_backend;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::ports::{PortChoice, Ports};
use multi_cluster_e2e_lab::render::manifests::{PodEntry, ServiceManifest};
use multi_cluster_e2e_lab::samples::{ExportTo, NAMESPACE};
use multi_cluster_e2e_lab::topology::{LabCluster, SERVICE_PORT};
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::{TIMEOUT, answering_cluster, start_lab};

/// Service account of the pods.
const ACCOUNT: &str = "secure";

/// Starts a pod of `service` with an Envoy in `west`, and exports it with `account` as the expected
/// service account.
async fn export(
    lab: &Lab,
    number: u8,
    service: &str,
    account: &str,
    scope: ExportTo,
) -> anyhow::Result<()> {
    let west = lab.cluster("west")?;
    let pod = LabCluster::pod_address(west.octet, number);
    let mut ports = Ports::new(PortChoice::Random);
    let [backend, proxy, admin]: [SocketAddr; 3] = [
        ports.pick(pod, 0)?,
        ports.pick(pod, 0)?,
        ports.pick(pod, 0)?,
    ];
    let name = format!("west-{service}");
    start_backend(lab, &name, west, service, service, backend)?;
    let inbound = Inbound {
        service: service.parse()?,
        namespace: NAMESPACE.parse()?,
        port: SERVICE_PORT.try_into()?,
        listen: proxy,
        backend,
    };
    let meta = NodeMeta {
        namespace: Some(NAMESPACE.parse()?),
        service_account: Some(ACCOUNT.to_owned()),
        inbound: vec![inbound],
        ..NodeMeta::default()
    };
    envoy::start(
        lab,
        west,
        EnvoySpec {
            name: format!("{name}-proxy"),
            admin,
            meta,
            protocol: XdsProtocol::Sotw,
        },
    )?;

    let entry = PodEntry {
        name: service.to_owned(),
        address: proxy,
        ready: true,
    };
    let mut manifest = ServiceManifest::exported(west, service, entry).exported_to(scope);
    let id = format!("spiffe://west.lab/ns/{NAMESPACE}/sa/{account}");
    manifest.annotations = vec![
        ("isthmus.dev/mtls".to_owned(), "EndToEnd".to_owned()),
        ("isthmus.dev/identities".to_owned(), id),
    ];
    lab.save_manifest("west", &manifest)
}

#[tokio::test(flavor = "multi_thread")]
async fn proxies_verify_identities_on_both_sides() -> anyhow::Result<()> {
    let lab = start_lab(&["east", "west", "south"], LabSpec::default()).await?;
    export(&lab, 50, "secure", ACCOUNT, ExportTo::AllClusters).await?;
    assert_eq!(answering_cluster(&lab, "east", "secure").await?, "west");

    // The export names another service account than that of the pod, so clients reject the pod.
    export(&lab, 60, "swapped", "other-account", ExportTo::AllClusters).await?;
    let east = lab.cluster("east")?;
    let resolves = || async {
        let answer = lab
            .dig("east", "swapped.demo.svc.clusterset.local", "A")
            .await?;
        Ok(if answer.addresses().is_empty() {
            Condition::NotMet(answer.brief())
        } else {
            Condition::Met(())
        })
    };
    wait_until("swapped to resolve in east", TIMEOUT, resolves).await?;
    let unreachable = || async {
        let status = lab
            .observer()
            .metric(
                east.gateway_http,
                "isthmus_gateway_refused_total",
                "unreachable",
            )
            .await?;

        let response = lab
            .curl("east", "http://swapped.demo.svc.clusterset.local:8080/")
            .await;
        anyhow::ensure!(
            response.is_err(),
            "a pod with another identity was accepted: {response:?}"
        );

        Ok(if status > 0.0 {
            Condition::Met(())
        } else {
            Condition::NotMet(status.to_string())
        })
    };
    wait_until(
        "the gateway of east to reject the pod",
        TIMEOUT,
        unreachable,
    )
    .await?;

    // Exported to south only. The gateway of west cannot see the client's identity, but the pod's
    // Envoy rejects east.
    export(
        &lab,
        70,
        "southern",
        ACCOUNT,
        ExportTo::Cluster("south".parse()?),
    )
    .await?;
    assert_eq!(answering_cluster(&lab, "south", "southern").await?, "west");
    let hidden = lab
        .dig("east", "southern.demo.svc.clusterset.local", "A")
        .await?;
    assert!(hidden.is_nxdomain(), "{}", hidden.brief());
    let gateway = lab.cluster("west")?.gateway;
    let sni = format!("outbound_.{SERVICE_PORT}_._.southern.{NAMESPACE}.svc.clusterset.local");
    let south = MtlsClient::as_gateway(&lab.cluster("south")?.agent_socket).await?;
    let accepted = south.call(gateway, &sni).await?;
    assert!(
        accepted
            .answer
            .as_ref()
            .is_ok_and(|text| text.starts_with("HTTP/1.1 200")),
        "{:?}",
        accepted.answer
    );
    let eastern = MtlsClient::as_gateway(&east.agent_socket).await?;
    let refused = eastern.call(gateway, &sni).await?;
    assert!(refused.answer.is_err(), "{:?}", refused.answer);
    lab.down().await
}
