use agent_data_plane::testing::gateway_config;
use agent_policy::TrafficPolicy;
use federation_model::AppProtocol;
use federation_model::testing::parse;

use super::*;
use crate::{Clusterset, PortEndpoints, Proxy, Role};

fn id() -> BackendId {
    BackendId {
        domain: Domain::Cluster,
        port: parse("demo/web:80"),
        subset: None,
        address: None,
        entry_namespace: None,
        cluster_domain: agent_policy::ClusterDomain::default(),
    }
}

/// Clients in `shop` use HTTP/2, and all others HTTP/1.1.
fn ir() -> Ir {
    let backends = |app| {
        let backend = Backend::new(
            id(),
            PortEndpoints::new(app, Vec::new()),
            TrafficPolicy::default(),
        );
        Arc::new(Backends::from([(id(), backend.into())]))
    };

    let shop = DestinationRules::default().class(&parse("shop"), &BTreeMap::new());
    let client_backends = Arc::new([(shop, backends(AppProtocol::Http2))].into());

    let tables = ScopedTables {
        backends: backends(AppProtocol::Http),
        client_backends,
        ..ScopedTables::default()
    };

    let clusterset = Clusterset::new(gateway_config("east").trust);
    Ir {
        scoped: tables.into(),
        ..Ir::without_mesh(clusterset.into(), &mut Default::default())
    }
}

#[test]
fn each_reader_gets_the_backends_of_its_client() {
    let ir = ir();

    for (namespace, expected) in [("shop", AppProtocol::Http2), ("demo", AppProtocol::Http)] {
        let pod = Arc::new(
            Workload::new(
                &parse("east.lab"),
                &parse(namespace),
                "pod".into(),
                "default",
            )
            .unwrap(),
        );

        let sidecar = Proxy {
            ir: &ir,
            namespace: Some(&pod.namespace),
            role: Role::Sidecar(Some(&pod)),
        };

        for view in [ir.for_workload(&pod), sidecar.view()] {
            assert_eq!(view.backend(&id()).unwrap().port.app, expected);
            assert_eq!(
                Vec::from_iter(view.backends().map(|backend| backend.port.app)),
                [expected]
            );
        }
    }

    assert_eq!(
        ir.for_waypoints().backend(&id()).unwrap().port.app,
        AppProtocol::Http
    );
}

#[test]
fn sidecar_of_an_unknown_pod_requires_mtls_and_exports_nothing() {
    let ir = ir();
    let namespace = parse("shop");
    let checks = Proxy {
        ir: &ir,
        namespace: Some(&namespace),
        role: ir.sidecar_role("shop/new", "default"),
    }
    .checks();
    assert!(checks.mtls_required.contains(80) && checks.exports.is_empty());
}
