use std::net::SocketAddr;
use std::path::PathBuf;

use super::manifests::{ServiceManifest, sample_files};
use crate::layout::{Keep, Layout};
use crate::plan::{LabSpec, plan};
use crate::ports::PortChoice;
use crate::samples::ExportTo;
use crate::topology::Topology;

fn three_clusters() -> (tempfile::TempDir, Layout, Topology) {
    let dir = tempfile::tempdir().unwrap();
    let layout = Layout::create(dir.path(), Keep::Yes).unwrap();
    let spec = LabSpec {
        ports: PortChoice::Random,
        ..LabSpec::default()
    };
    let (topology, _blocks) = plan(&spec, &layout, None).unwrap();
    (dir, layout, topology)
}

#[test]
fn daemon_configurations_have_the_expected_keys() {
    let (_dir, layout, topology) = three_clusters();
    let server: toml::Value = toml::from_str(
        &super::server::server_toml(&layout, &topology, &topology.servers[1]).unwrap(),
    )
    .unwrap();
    assert_eq!(server["id"].as_integer(), Some(2));
    assert_eq!(server["members"].as_array().unwrap().len(), 3);
    assert_eq!(server["vips"]["v4"].as_str(), Some("127.240.0.0/16"));

    let upstream: SocketAddr = "192.0.2.1:53".parse().unwrap();
    let agent: toml::Value = toml::from_str(
        &super::agent::agent_toml(&layout, &topology, &topology.clusters[0], vec![upstream])
            .unwrap(),
    )
    .unwrap();
    assert_eq!(agent["cluster"].as_str(), Some("east"));
    assert_eq!(agent["dns"]["upstream"][0].as_str(), Some("192.0.2.1:53"));
    assert!(
        agent["local"]["listen"]
            .as_str()
            .unwrap()
            .starts_with("unix:/")
    );
    assert_eq!(
        agent["gateways"][0]["address"].as_str().unwrap(),
        topology.clusters[0].gateway.to_string()
    );

    let gateway: toml::Value =
        toml::from_str(&super::gateway::gateway_toml(&layout, &topology.clusters[0]).unwrap())
            .unwrap();
    assert_eq!(gateway["agent"], agent["local"]["listen"]);
    assert_eq!(
        (agent.get("connectivity"), gateway.get("internal_listen")),
        (None, None)
    );
    assert_eq!(
        (agent.get("global_dns"), agent["local"].get("ingress")),
        (None, None)
    );
}

#[test]
fn cluster_behind_nat_has_no_gateway_address_and_names_the_relay() {
    let (_dir, layout, _) = three_clusters();
    let nat = vec!["west".parse().unwrap()];
    let relays = vec!["south".parse().unwrap()];

    let spec = LabSpec {
        nat,
        relays,
        ports: PortChoice::Random,
        ..LabSpec::default()
    };

    let (topology, _blocks) = plan(&spec, &layout, None).unwrap();
    let expected = [
        (true, false, vec!["south"]),
        (false, false, vec!["south"]),
        (true, true, vec![]),
    ];

    for (cluster, (inbound, relay, relays)) in topology.clusters.iter().zip(expected) {
        let agent = super::agent::agent_toml(&layout, &topology, cluster, Vec::new()).unwrap();
        let gateway = super::gateway::gateway_toml(&layout, cluster).unwrap();
        let [agent, gateway] = [agent, gateway].map(|text| text.parse::<toml::Table>().unwrap());
        let connectivity = &agent["connectivity"];
        assert_eq!(agent.contains_key("gateways"), inbound);
        assert_eq!(connectivity["inbound"].as_bool(), Some(inbound));
        assert_eq!(connectivity["relay"].as_bool(), Some(relay));
        assert_eq!(connectivity["relays"], toml::Value::from(relays));

        assert_eq!(
            connectivity["internal_gateways"][0],
            gateway["internal_listen"]
        );
    }
}

#[test]
fn prometheus_scrapes_every_daemon_with_its_cluster() {
    #[derive(serde::Deserialize)]
    struct File {
        scrape_configs: Vec<Job>,
    }

    #[derive(serde::Deserialize)]
    struct Job {
        job_name: String,
        static_configs: Vec<Target>,
    }

    #[derive(serde::Deserialize)]
    struct Target {
        targets: Vec<String>,
        labels: std::collections::BTreeMap<String, String>,
    }

    let (_dir, _layout, topology) = three_clusters();
    let file: File = serde_saphyr::from_str(&super::prometheus::prometheus_yml(&topology)).unwrap();
    let jobs: Vec<_> = file
        .scrape_configs
        .iter()
        .map(|job| (job.job_name.as_str(), job.static_configs.len()))
        .collect();

    assert_eq!(
        jobs,
        [
            ("isthmus-server", 3),
            ("isthmus-agent", 3),
            ("isthmus-gateway", 3)
        ]
    );

    let gateway = &file.scrape_configs[2].static_configs[1];
    assert_eq!(
        gateway.targets,
        [topology.clusters[1].gateway_http.to_string()]
    );
    assert_eq!(
        (&*gateway.labels["instance"], &*gateway.labels["cluster"]),
        ("west-gateway", "west")
    );
}

#[test]
fn sample_files_export_the_services_that_checks_need() {
    let (_dir, _layout, topology) = three_clusters();
    let ids: Vec<_> = topology.clusters.iter().map(|c| c.id.clone()).collect();
    let files = |index: usize| sample_files(&topology.clusters[index], index, &ids);

    let names = |index: usize| {
        files(index)
            .into_iter()
            .map(|(name, _)| name)
            .collect::<Vec<_>>()
    };

    assert_eq!(names(0), ["namespace.yaml", "failover.yaml", "whoami.yaml"]);
    assert_eq!(
        names(1),
        [
            "namespace.yaml",
            "failover.yaml",
            "echo.yaml",
            "whoami.yaml",
            "private.yaml",
            "peers.yaml",
            "reports.yaml"
        ]
    );

    let text = |index: usize, file: &str| {
        files(index)
            .into_iter()
            .find(|(name, _)| name == file)
            .unwrap()
            .1
    };

    assert!(text(1, "echo.yaml").contains("kind: ServiceExport"));
    assert!(!text(1, "private.yaml").contains("kind: ServiceExport"));
    assert!(text(1, "peers.yaml").contains("clusterIP: None"));
    assert!(text(1, "reports.yaml").contains("isthmus.dev/scope: \"south\""));
}

#[test]
fn yaml_contains_readiness_and_export() {
    let (_dir, _layout, topology) = three_clusters();
    let west = &topology.clusters[1];

    let pod = super::manifests::PodEntry {
        name: "late-1".to_owned(),
        address: "127.0.0.1:9".parse().unwrap(),
        ready: true,
    };

    let ready = ServiceManifest::exported(west, "late", pod);
    assert!(ready.to_yaml().contains("ready: true"));

    let hidden = ready
        .clone()
        .not_ready()
        .exported_to(ExportTo::NoCluster)
        .to_yaml();

    assert!(hidden.contains("ready: false") && !hidden.contains("ServiceExport"));
    assert_eq!(
        PathBuf::from(ready.file_name()).extension().unwrap(),
        "yaml"
    );
}
