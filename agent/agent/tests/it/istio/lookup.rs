//! Which rules a sidecar follows.

use agent_testkit::resources::service;

use super::*;
use crate::support::mesh::PORT;

#[tokio::test]
async fn destination_rule_comes_from_client_then_service_then_root_namespace() {
    let mut sidecar = sidecar().await;
    for resource in sidecar.cluster.iter_mut().filter(|it| {
        it["kind"] != "Pod" && it["metadata"]["name"].as_str().unwrap().starts_with("web")
    }) {
        resource["metadata"]["namespace"] = "shop".into();
    }

    let route = yaml(
        "VirtualService shop/web: {hosts: [web], http: [{route: [{destination: {host: web, subset: chosen}}]}]}",
        &[],
    );

    let rule = |name: &str, fields: &str, version: &str| {
        yaml(
            "DestinationRule $0: {$1, subsets: [{name: chosen, labels: {version: $2}}]}",
            &[&name, &fields, &version],
        )
    };

    let root = rule("istio-system/all", "host: '*.local'", "v1");
    let of_service = rule("shop/web", "host: web", "v2");

    let selecting = |app| {
        rule(
            "demo/some",
            &format!("host: web.shop, workloadSelector: {{matchLabels: {{app: {app}}}}}"),
            "v3",
        )
    };

    // The rules, and the pod with Istio's semantics and with ours.
    let cases = [
        (vec![root.clone()], "v1", "v1"),
        (
            vec![
                root.clone(),
                rule("shop/all", "host: '*.shop.svc.cluster.local'", "v3"),
            ],
            "v3",
            "v3",
        ),
        (vec![root.clone(), of_service.clone()], "v2", "v2"),
        (
            vec![
                of_service.clone(),
                rule("demo/web", "host: '*.local'", "v3"),
            ],
            "v3",
            "v2",
        ),
        (
            vec![
                of_service.clone(),
                rule("other/web", "host: web.shop", "v3"),
            ],
            "v2",
            "v2",
        ),
        (
            vec![
                root.clone(),
                rule("shop/web", "host: web, exportTo: [.]", "v2"),
            ],
            "v1",
            "v2",
        ),
        (
            vec![
                root.clone(),
                rule("shop/web", "host: web, exportTo: [demo]", "v2"),
            ],
            "v2",
            "v2",
        ),
        (vec![of_service.clone(), selecting("client")], "v3", "v3"),
        (vec![of_service.clone(), selecting("other")], "v2", "v2"),
        (
            vec![
                yaml("DestinationRule shop/first: {host: web}", &[]),
                of_service,
            ],
            "v2",
            "503",
        ),
        (vec![rule("demo/web", "host: web.shop", "v3")], "v3", "503"),
    ];

    for semantics in [Semantics::Istio, Semantics::Isthmus] {
        sidecar.translator = Translator::new(MeshSettings {
            semantics,
            ..istio()
        });

        for (rules, of_istio, ours) in &cases {
            apply(&mut sidecar, &[route.clone(), rules.concat()].concat()).await;
            let expected = if semantics.is_istio() { of_istio } else { ours };
            assert_eq!(
                pods(&sidecar, "web", &[]).await,
                *expected,
                "{semantics:?}: {}",
                json!(rules)
            );
        }
    }
}

#[tokio::test]
async fn sidecar_follows_one_virtual_service_of_any_namespace() {
    let mut sidecar = sidecar().await;
    let route = |name: &str, export: &str, status: u16| {
        yaml(
            "VirtualService $0: {hosts: [web.demo], exportTo: ['$1'], http: [{directResponse: {status: $2}}]}",
            &[&name, &export, &status],
        )
    };

    for (routes, status) in [
        (vec![route("a/web", "*", 201)], 201),
        (vec![route("a/web", ".", 201)], 200),
        (
            vec![route("a/web", "*", 201), route("b/web", "*", 202)],
            201,
        ),
        (
            vec![route("a/web", "*", 201), route("b/web", "demo", 202)],
            202,
        ),
        (
            vec![route("a/web", "*", 201), route("demo/web", "*", 202)],
            202,
        ),
    ] {
        apply(&mut sidecar, &routes.concat()).await;
        assert_eq!(
            sidecar.get("web", "/").await.status,
            status,
            "{}",
            json!(routes)
        );
    }

    sidecar.translator = Translator::new(settings());
    apply(&mut sidecar, &route("a/web", "*", 201)).await;
    assert_eq!(sidecar.get("web", "/").await.status, 200);
}

#[tokio::test]
async fn routes_rewrite_literally_and_set_headers() {
    let mut sidecar = sidecar().await;

    let route = "
VirtualService web:
  hosts: [web]
  http:
  - match: [{uri: {exact: /robots.txt}}]
    directResponse: {status: 200}
    headers: {response: {set: {cache-control: no-store}}}
  - match: [{uri: {prefix: /books}}]
    rewrite: {uri: /}
    headers:
      request: {set: {x-copy: '%REQ(x-user)% 5%%', x-start: 't=%START_TIME(%s.%3f)%', x-peer: '%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%'}}
    route: [{destination: {host: web}}]";

    apply(&mut sidecar, &yaml(route, &[])).await;

    let request = sidecar
        .send("GET", "web", "/books/7", &[("x-user", "ana")])
        .await
        .request();

    assert_eq!(
        [&request["path"], &request["headers"]["x-copy"]],
        ["//7", "ana 5%"]
    );
    assert_eq!(
        sidecar.get("web", "/robots.txt").await.headers["cache-control"],
        "no-store"
    );
}

#[tokio::test]
async fn routes_apply_to_the_pods_of_a_headless_service() {
    let mut sidecar = sidecar().await;
    sidecar.cluster.extend(service(
        "db",
        "None",
        ("http", PORT),
        &[(OUTSIDE, PORT).into()],
    ));

    apply(
        &mut sidecar,
        &yaml(
            "VirtualService db: {hosts: [db], http: [{route: [{destination: {host: web}}]}]}",
            &[],
        ),
    )
    .await;

    assert_eq!(
        pods(&sidecar, "outside", &[("host", "db-0.db")]).await,
        "v1 v2 v3"
    );
}

#[tokio::test]
async fn cluster_local_name_reaches_other_clusters_only_on_request() {
    let mut sidecar = sidecar().await;
    sidecar.add_service("shop", &[("local", "v1")]).await;
    sidecar.add_import("shop", "exported").await;
    sidecar.translator = Translator::new(MeshSettings {
        cluster_local_failover: true,
        ..istio()
    });
    apply(&mut sidecar, &[]).await;
    assert_eq!(pods(&sidecar, "shop", &[]).await, "local");

    sidecar
        .cluster
        .retain(|resource| resource["metadata"]["name"] != "shop-0");
    apply(&mut sidecar, &[]).await;
    assert_has(&sidecar.get("shop", "/").await.body, "west");

    sidecar.translator = Translator::new(istio());
    apply(&mut sidecar, &[]).await;
    assert_eq!(pods(&sidecar, "shop", &[]).await, "503");
}
