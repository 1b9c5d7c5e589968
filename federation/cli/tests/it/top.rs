//! The tables and the JSON of `isthmus top`.

use clap::Parser;
use federation_cli::arguments::{Arguments, Verb};
use federation_cli::output::Report;
use federation_cli::verbs::top::Top;
use federation_model::testing::edge;
use federation_model::traffic::TrafficReport;
use federation_model::traffic::{Latencies, TrafficStats};

#[test]
fn top_groups_filters_and_sorts() {
    let edges = [
        (
            "shop/ingress@east",
            "web.shop.svc.cluster.local",
            "shop/web@east",
            1_200,
            0,
            90_000,
        ),
        (
            "shop/web@east",
            "db.data.svc.clusterset.local",
            "data/db@west",
            600,
            0,
            80_000,
        ),
        (
            "shop/web@east",
            "db.data.svc.clusterset.local",
            "data/db@south",
            9,
            3,
            200_000,
        ),
    ];

    let edges = edges.map(
        |(client, host, server, requests, failed_requests, micros)| {
            let latencies = Latencies::from_buckets([(Latencies::bucket(micros), requests)]);
            (
                edge(client, host, server).into(),
                TrafficStats {
                    requests,
                    failed_requests,
                    latencies,
                    ..TrafficStats::default()
                },
            )
        },
    );

    let clusters = [TrafficReport {
        interval_ms: 120_000,
        edges: edges.into(),
        ..TrafficReport::default()
    }];

    let outputs = [
        "",
        "services",
        "--edges -n data --sort failed",
        "-n other",
        "--cluster west -o json",
    ]
    .map(|flags| {
        let command = format!("isthmus top {flags}");
        let Verb::Top(arguments) = Arguments::parse_from(command.split_whitespace()).verb else {
            panic!("{command}")
        };

        let top = Top::new(&clusters, &arguments);
        let output = if flags.ends_with("json") {
            serde_json::to_string(&top).unwrap()
        } else {
            top.to_text()
        };
        format!("$ {}\n{output}", command.trim())
    });

    insta::assert_snapshot!(outputs.join("\n"));
}
