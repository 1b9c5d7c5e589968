//! The arguments and the preview of `drain`, and the lists of drains.

use std::sync::Arc;

use clap::Parser;
use federation_api::convert::drain::ActiveDrain;
use federation_cli::Arguments;
use federation_cli::arguments::Verb;
use federation_cli::catalog::CatalogView;
use federation_cli::client::client_failure;
use federation_cli::failure::Kind;
use federation_cli::output::Report;
use federation_cli::verbs::drain::{self, Preview, Request};
use federation_cli::verbs::{clusters, drains, simulate};
use federation_client::ClientError;
use federation_model::release::UPGRADE_FIRST;
use federation_model::testing::{self, parse};
use federation_model::{Drain, DrainOptions, Export, ExportKind, Item, Traffic, UnixMillis};

use crate::reports::text_and_json;
use crate::spill_over::{catalog, cluster};

/// A full drain of a part of `west` over ten seconds.
pub(crate) fn request(scope: &str) -> Request {
    Request {
        scope: parse(scope),
        ..Request::new(parse("west"), Traffic::NONE, 10)
    }
}

/// The same, as the servers list it.
pub(crate) fn listed(cluster: &str, scope: &str, open_connections: Option<u32>) -> ActiveDrain {
    let drain = Drain::new(UnixMillis(0), 10_000, Traffic::ALL, Traffic::NONE);
    ActiveDrain {
        cluster: parse(cluster),
        scope: parse(scope),
        drain,
        open_connections,
    }
}

#[test]
fn drain_rejects_arguments_that_do_not_fit_together() {
    let options =
        |line: &str| match Arguments::try_parse_from(format!("isthmus drain {line}").split(' ')) {
            Ok(Arguments {
                verb: Verb::Drain(arguments),
                ..
            }) => drain::options(&arguments).map_err(|it| it.kind()),
            _ => Err(Kind::Usage),
        };

    assert_eq!(
        options("192.0.2.7:15443 --over 1m --force --detach"),
        Ok(DrainOptions::default())
    );

    assert_eq!(
        options("west --zone a --for 2h --abort-on-errors 1% --close-after 30s"),
        Ok(DrainOptions {
            expires_after_ms: Some(7_200_000),
            max_error_increase: Some(10),
            close_after_ms: Some(30_000),
            is_last_resort: false,
        })
    );

    for flag in [
        "--service shop/web",
        "--zone a",
        "--for 2h",
        "--abort-on-errors 1%",
        "--close-after 1s",
        "--fence",
        "--dry-run",
    ] {
        assert!(options(&format!("west {flag}")).is_ok(), "{flag}");
        assert_eq!(
            options(&format!("west/10.0.0.5:15443 {flag}")),
            Err(Kind::Usage),
            "{flag}"
        );
    }

    for line in [
        "west --service shop/web --zone a",
        "west --for 30s",
        "west --for 1m --close-after 30s",
    ] {
        assert_eq!(options(line), Err(Kind::Usage), "{line}");
    }
}

#[test]
fn drain_is_a_fence_only_on_request() {
    let fence = |request: &Request| request.to_start_drain().options.unwrap().fence;
    let fenced = Request {
        is_fence: true,
        ..request("*")
    };
    let undrain = Request::new(parse("west"), Traffic::ALL, 10);

    assert_eq!(fence(&request("*")), Some(false));
    assert_eq!(fence(&fenced), Some(true));
    assert_eq!(fence(&undrain), None);
}

#[test]
fn server_that_lacks_a_call_must_be_upgraded_first() {
    let status = Box::new(tonic::Status::unimplemented(""));
    let last = Box::new(ClientError::Unavailable {
        server: "s1:7400".to_owned(),
        status,
    });

    let failure = client_failure(&ClientError::Unreachable {
        tried: vec!["s1:7400".to_owned()],
        last,
    });
    assert_eq!(
        (failure.kind(), failure.next_step()),
        (Kind::Refused, Some(UPGRADE_FIRST))
    );
}

/// Whether the preview accepts the drain. `failover simulate` must agree.
fn accepts(catalog: &CatalogView, scope: &str) -> bool {
    let preview = Preview::new(catalog, &request(scope)).unwrap();
    let simulation = simulate::report(catalog, &parse(&preview.simulation.scenario), None).unwrap();
    assert_eq!(
        [preview.to_result().is_ok(), simulation.to_result().is_ok()],
        [preview.accepted; 2],
        "{scope}"
    );
    preview.accepted
}

#[test]
fn preview_and_simulate_check_all_ports_and_headless_services() {
    let headless = Export {
        kind: ExportKind::Headless,
        ..testing::export("west", "shop/db")
    };

    let ports = vec![
        testing::named_port("http", 80),
        testing::named_port("admin", 90),
    ];
    let one_port = Export {
        ports: ports[..1].to_vec(),
        ..testing::export("east", "shop/db")
    };

    for exports in [
        vec![headless],
        vec![
            one_port,
            Export {
                ports,
                ..testing::export("west", "shop/db")
            },
        ],
    ] {
        let mut catalog = catalog(60, 30);
        for export in exports {
            catalog.view.upsert(Item::Export(Arc::new(export)));
        }
        let verdicts = ["*", "shop/db", "shop/web", "zone=a"].map(|scope| accepts(&catalog, scope));
        assert_eq!(verdicts, [false, false, true, true]);
    }
}

#[test]
fn preview_completes_the_drains_that_are_under_way() {
    let mut catalog = catalog(60, 30);
    assert!(accepts(&catalog, "*"));

    let accepted = Preview::new(&catalog, &request("zone=a")).unwrap();
    catalog.drains = vec![listed("east", "shop/web", None)];
    assert!(!accepts(&catalog, "*"));

    let forced = Preview::new(
        &catalog,
        &Request {
            force: true,
            ..request("*")
        },
    )
    .unwrap();
    assert_eq!(forced.to_result(), Ok(()));

    let rejected = Preview::new(&catalog, &request("*")).unwrap();
    let failure = rejected.to_result().unwrap_err();
    insta::assert_snapshot!(
        "preview",
        format!(
            "{}\n{}{failure}",
            accepted.to_text(),
            text_and_json(&rejected)
        )
    );
}

#[test]
fn preview_checks_a_drain_that_replaces_a_slower_drain() {
    let mut catalog = catalog(60, 30);
    catalog.drains = vec![listed("east", "shop/web", None), listed("west", "*", None)];
    assert!(!Preview::new(&catalog, &request("*")).unwrap().accepted);
}

#[test]
fn preview_rejects_what_the_cluster_lacks() {
    let catalog = catalog(0, 0);

    for scope in ["shop/cart", "zone=c"] {
        assert_eq!(
            Preview::new(&catalog, &request(scope)).unwrap_err().kind(),
            Kind::Refused,
            "{scope}"
        );
    }
}

#[test]
fn drains_and_clusters_list_each_kind_of_drain() {
    let mut catalog = catalog(0, 0);
    assert_eq!(drains::report(&catalog).to_text(), "Nothing is drained.\n");

    let east = cluster(&mut catalog, "east");
    east.gateway_traffic
        .insert(parse("192.0.2.4:15443"), Traffic::percent(20));

    east.partial_traffic = [
        (parse("shop/web"), Traffic::NONE),
        (parse("zone=a"), Traffic::ALL),
    ]
    .into();

    let west = cluster(&mut catalog, "west");
    west.traffic = Traffic::percent(50);
    west.partial_traffic.insert(parse("zone=b"), Traffic::NONE);

    let mut whole = listed("west", "*", None);
    whole.drain.options = DrainOptions {
        expires_after_ms: Some(3_605_000),
        max_error_increase: Some(5),
        close_after_ms: Some(30_000),
        is_last_resort: false,
    };

    let parts = [
        listed("east", "shop/web", Some(3)),
        listed("east", "zone=a", None),
        listed("west", "zone=b", Some(0)),
    ];
    catalog.drains = [whole].into_iter().chain(parts).collect();

    let reports = [
        text_and_json(&drains::report(&catalog)),
        clusters::report(&catalog).to_text(),
    ];
    insta::assert_snapshot!("lists", reports.join("\n"));
}
