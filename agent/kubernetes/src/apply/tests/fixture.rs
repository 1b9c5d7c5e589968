//! The controller's input: services that cluster `west` exports and `east`, where the controller
//! runs, imports.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_exports::LocalView;
use agent_imports::pod_access::{PodAccess, ServiceAccess};
use agent_imports::{PlanConfig, VipView};
use agent_mcs::{CatalogBuilder, EgressPorts, Input, PortRange};
use federation_model::{
    Cluster, Export, FederationView, IpFamily, Revision, ServiceId, VipRanges, testing,
};

/// The input with this number of services: `demo/s0`, `demo/s1` and so on, with this port.
pub(crate) fn input(services: usize, port: u16) -> Input {
    let mut view = FederationView {
        revision: Revision(1),
        ..FederationView::default()
    };
    let mut egress = EgressPorts::new(PortRange::default());
    let mut ports = Vec::new();
    let mut pod_access = PodAccess {
        has_derived_services: true,
        ..PodAccess::default()
    };

    for cluster in ["east", "west"] {
        let cluster = member(cluster);
        view.clusters.insert(cluster.id.clone(), cluster);
    }

    for index in 0..services {
        let service: ServiceId = format!("demo/s{index}").parse().unwrap();
        let export = export(&service, port);
        ports.push(ServicePortId {
            service: service.clone(),
            port: port.try_into().unwrap(),
        });

        let access = ServiceAccess {
            cluster_ips: vec!["10.96.0.9".parse().unwrap()],
            ..ServiceAccess::default()
        };
        pod_access.services.insert(service.clone(), access);

        view.vips.insert(
            service.clone(),
            VipRanges::DEFAULT
                .nth(u32::try_from(index).unwrap())
                .unwrap(),
        );

        view.exports.insert(
            service,
            Arc::new(BTreeMap::from([(export.cluster.clone(), Arc::new(export))])),
        );
    }

    egress.assign(ports, &Default::default());

    Input {
        plan: Arc::new(PlanConfig {
            cluster: "east".parse().unwrap(),
            trust_domain: "east.example".parse().unwrap(),
            bundle: None,
            vip_view: VipView::unmapped(),
            listen_ports: None,
            namespaces: None,
            pod_access,
            paths: agent_imports::LocalPaths::default(),
        }),
        clusterset: "example".parse().unwrap(),
        families: vec![IpFamily::IPv4],
        direct: Arc::default(),
        remote: Arc::default(),
        creatable_namespaces: Arc::default(),
        catalog: CatalogBuilder::default().build(
            &"east".parse().unwrap(),
            &view,
            &LocalView::default(),
            true,
        ),
        publish_states: Arc::default(),
        gateways: ["10.9.0.1".parse().unwrap()].into(),
        listen_ports: egress.ports(),
    }
}

fn export(service: &ServiceId, port: u16) -> Export {
    Export {
        service: service.clone(),
        ports: vec![testing::named_port("http", port)],
        ip_families: [IpFamily::IPv4].into(),
        ..testing::export("west", "demo/echo")
    }
}

fn member(id: &str) -> Cluster {
    Cluster {
        trust_domain: format!("{id}.example").parse().unwrap(),
        ..testing::cluster(id)
    }
}
