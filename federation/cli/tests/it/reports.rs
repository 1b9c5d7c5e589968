//! Snapshots of the text and JSON output of each command, for a sample catalog.

use std::collections::BTreeSet;
use std::sync::Arc;

use federation_api::convert::traffic::import_to_wire;
use federation_api::federation::{
    CallerTraffic, ExpiredCluster, Flow, Member, MemberRole, StatusResponse, TrafficResponse,
};
use federation_cli::catalog::CatalogView;
use federation_cli::failure::Kind;
use federation_cli::output::Report;
use federation_cli::verbs::audit::{AuditEntry, AuditLog};
use federation_cli::verbs::check::{Check, Options};
use federation_cli::verbs::explain::{self, Outcome};
use federation_cli::verbs::members::MemberList;
use federation_cli::verbs::status::{ServerRow, ServerState, Status};
use federation_cli::verbs::token::CreatedToken;
use federation_cli::verbs::version::Version;
use federation_cli::verbs::{clusters, dns, services, simulate, traffic};
use federation_health::{Finding, Problem};
use federation_model::MtlsMode;
use federation_model::export::Protocol;
use federation_model::traffic::{Latencies, TrafficStats};

use crate::sample::{catalog, service, visible_to};

/// The text and the JSON output of a report.
pub(crate) fn text_and_json(report: &impl Report) -> String {
    format!(
        "{}\n{}\n",
        report.to_text(),
        serde_json::to_string_pretty(report).unwrap()
    )
}

fn response(server_id: u64, leader_id: Option<u64>) -> StatusResponse {
    StatusResponse {
        clusterset: "lab".to_owned(),
        server_id,
        leader_id,
        term: 4,
        revision: 12_120,
        last_log_index: 12_123,
        version: "0.1.0".to_owned(),
        clusters: 3,
        clusters_alive: 3,
        exports: 5,
        watchers: 3,
        disk_bytes: 5_400_000,
        snapshot_index: 10_000,
        uptime_seconds: 7_300,
        leader_unix_millis: 1_800_000_000_000,
        refused: [("no_certificate".to_owned(), 2), ("fenced".to_owned(), 1)].into(),
        ..StatusResponse::default()
    }
}

fn server(id: u64, role: &'static str, state: ServerState) -> ServerRow {
    ServerRow {
        id,
        role,
        api: format!("192.0.2.{id}:7400"),
        state,
    }
}

fn up(id: u64) -> ServerState {
    ServerState::Up(response(id, Some(2)).into())
}

fn unreachable(cause: &str) -> ServerState {
    ServerState::Unreachable(cause.to_owned())
}

#[test]
fn status_reports_a_healthy_federation() {
    let servers = vec![
        server(1, "follower", up(1)),
        server(2, "leader", up(2)),
        server(3, "follower", up(3)),
    ];
    let status = Status::new(response(2, Some(2)), servers);
    assert_eq!(status.problems, []);
    insta::assert_snapshot!("status", text_and_json(&status));
}

#[test]
fn status_lists_problems_first() {
    let mut lagging = response(1, Some(2));
    lagging.revision = 120;
    lagging.version = "0.0.9".to_owned();

    let mut first = response(2, Some(2));
    first.expired = vec![ExpiredCluster {
        id: "west".to_owned(),
        since_unix_millis: 1_799_999_000_000,
        exports: 7,
    }];

    let servers = vec![
        server(1, "follower", ServerState::Up(lagging.into())),
        server(2, "leader", up(2)),
        server(3, "follower", unreachable("no response within 5s")),
    ];

    insta::assert_snapshot!(
        "status_with_problems",
        text_and_json(&Status::new(first, servers))
    );
}

#[test]
fn status_reports_a_missing_leader_or_quorum_first() {
    let followers = |states: [ServerState; 3]| -> Vec<ServerRow> {
        (1..)
            .zip(states)
            .map(|(id, state)| server(id, "follower", state))
            .collect()
    };

    let no_leader = Status::new(
        response(1, None),
        followers([up(1), unreachable("refused"), unreachable("refused")]),
    );

    assert_eq!(
        no_leader.problems.first(),
        Some(
            &Problem::NoLeader {
                voters: 3,
                unreachable: 2
            }
            .into()
        )
    );

    let mut isolated = response(1, Some(1));
    isolated.quorum_millis = Some(9_000);

    let no_quorum = Status::new(isolated, followers([up(1), up(2), up(3)]));
    assert_eq!(
        no_quorum.problems,
        [Problem::NoQuorum { millis: 9_000 }.into()]
    );

    // A single server does not need a spare.
    let single = Status::new(response(2, Some(2)), vec![server(2, "leader", up(2))]);
    assert_eq!(single.problems, []);
}

#[test]
fn clusters_shows_leases_and_gateways() {
    insta::assert_snapshot!("clusters", text_and_json(&clusters::report(&catalog())));
}

#[test]
fn services_shows_exporters_and_scopes() {
    insta::assert_snapshot!("services", text_and_json(&services::report(&catalog())));
}

#[test]
fn clusters_and_services_show_the_next_step_when_empty() {
    let empty = CatalogView::default();
    let text = format!(
        "{}{}",
        clusters::report(&empty).to_text(),
        services::report(&empty).to_text()
    );
    insta::assert_snapshot!("empty", text);
}

#[test]
fn explain_shows_the_routing_with_reasons() {
    let report = explain::report(
        &catalog(),
        &visible_to("east"),
        &service("demo/whoami"),
        &"east".parse().unwrap(),
    );
    assert!(report.to_result().is_ok());
    insta::assert_snapshot!("explain", text_and_json(&report));
}

#[test]
fn explain_fails_for_unreachable_services() {
    let cases = [
        ("demo/reports", Outcome::OutOfScope, Kind::Refused),
        ("demo/nosuch", Outcome::NotExported, Kind::NotFound),
        ("demo/asleep", Outcome::NoReadyEndpoints, Kind::Refused),
    ];

    let mut all = String::new();
    for (name, outcome, kind) in cases {
        let report = explain::report(
            &catalog(),
            &visible_to("east"),
            &service(name),
            &"east".parse().unwrap(),
        );
        assert_eq!(report.outcome, outcome, "{name}");

        let failure = report.to_result().unwrap_err();
        assert_eq!(failure.kind(), kind, "{name}");

        all.push_str(&format!("{}{failure}\n", report.to_text()));
    }

    insta::assert_snapshot!("explain_unreachable", all);
}

#[test]
fn explain_names_ports_that_gateways_do_not_forward() {
    let end_to_end = MtlsMode::EndToEnd {
        identities: Default::default(),
    };

    for (protocol, mtls, expected) in [
        (Protocol::Udp, MtlsMode::Gateway, None),
        (
            Protocol::Udp,
            end_to_end,
            Some("the endpoints require mTLS, which does not exist for UDP"),
        ),
        (
            Protocol::Sctp,
            MtlsMode::Gateway,
            Some("gateways do not forward SCTP"),
        ),
    ] {
        let id = service("demo/whoami");
        let mut visible = visible_to("east");
        let exporters = visible.view.exports.get_or_insert_with(&id, Arc::default);

        for export in Arc::make_mut(exporters).values_mut().map(Arc::make_mut) {
            export
                .ports
                .iter_mut()
                .for_each(|port| port.protocol = protocol);
            export.mtls = mtls.clone();
        }

        let report = explain::report(&catalog(), &visible, &id, &"east".parse().unwrap());
        let problems: BTreeSet<_> = report.ports.iter().map(|port| port.problem).collect();
        assert_eq!(problems, [expected].into(), "{protocol:?}");
    }
}

#[test]
fn dns_explain_shows_the_answer_and_its_reason() {
    let mut all = String::new();
    for (name, record_type, exists) in [
        ("whoami.demo", "A", true),
        ("WhoAmI.demo.svc.clusterset.local.", "txt", true),
        ("_http._tcp.whoami.demo.svc.clusterset.local", "SRV", true),
        ("_none._tcp.whoami.demo.svc.clusterset.local", "SRV", false),
        ("demo/reports", "A", false),
        ("nosuch.demo", "A", false),
        ("x.clusterset.local", "A", false),
        ("www.example.org", "A", true),
    ] {
        let report = dns::report(
            &catalog(),
            &visible_to("east"),
            name,
            record_type,
            &"east".parse().unwrap(),
        )
        .unwrap();
        assert_eq!(report.to_result().is_ok(), exists, "{name}");

        all.push_str(&report.to_text());
    }

    insta::assert_snapshot!("dns_explain", all);

    let invalid = |name, kind| {
        dns::report(
            &catalog(),
            &visible_to("east"),
            name,
            kind,
            &"east".parse().unwrap(),
        )
    };

    assert_eq!(invalid("a..b", "A").unwrap_err().kind(), Kind::Usage);
    assert_eq!(
        invalid("echo.demo", "address").unwrap_err().kind(),
        Kind::Usage
    );
}

#[test]
fn simulate_fails_if_a_service_loses_all_endpoints() {
    let simulate = |scenario: &str, service: Option<&str>| {
        let service = service.map(|service| service.parse().unwrap());
        simulate::report(&catalog(), &scenario.parse().unwrap(), service.as_ref())
    };
    let drained = simulate("drained(west)", Some("demo/whoami")).unwrap();
    assert!(drained.to_result().is_ok());

    let down = simulate("down(west), ready(east/demo/whoami)=0%", None).unwrap();
    assert!(
        down.to_result()
            .unwrap_err()
            .to_string()
            .contains("would have no healthy endpoints")
    );

    insta::assert_snapshot!(
        "simulation",
        format!("{}\n{}", text_and_json(&drained), down.to_text())
    );

    for (scenario, service) in [("down(north)", None), ("down(west)", Some("demo/nothing"))] {
        assert_eq!(
            simulate(scenario, service).unwrap_err().kind(),
            Kind::NotFound,
            "{scenario}"
        );
    }
}

#[test]
fn members_are_sorted_by_id() {
    let member = |id, role: MemberRole, matched_index| Member {
        id,
        api_address: format!("192.0.2.{id}:7400"),
        raft_address: format!("192.0.2.{id}:7401"),
        role: role.into(),
        matched_index,
    };

    let members = MemberList::from(vec![
        member(3, MemberRole::Follower, Some(119)),
        member(1, MemberRole::Leader, Some(120)),
        member(2, MemberRole::Follower, None),
    ]);
    insta::assert_snapshot!("members", text_and_json(&members));
}

#[test]
fn audit_shows_actor_action_and_object() {
    let entry = |number, actor: &str, action: &str, subject: &str| AuditEntry {
        number,
        revision: 100 + number,
        at_unix_millis: 1_800_000_000_000,
        actor: actor.to_owned(),
        action: action.to_owned(),
        subject: subject.to_owned(),
        ..AuditEntry::default()
    };

    let log = AuditLog {
        changes: vec![
            entry(7, "operator ana", "token_created", "north"),
            entry(12, "agent of north", "cluster_registered", ""),
        ],
    };
    insta::assert_snapshot!("audit", text_and_json(&log));
}

#[test]
fn token_create_prints_the_token_only() {
    let token = CreatedToken {
        cluster: "north".to_owned(),
        token: "isthmus1.north.secret.hash".to_owned(),
        expires_unix_millis: 1_800_000_000_000,
        ttl_seconds: 3_600,
        replace: false,
        has_agent: false,
    };

    assert_eq!(token.to_text(), "isthmus1.north.secret.hash\n");
    insta::assert_snapshot!("token_note", token.note());
}

#[test]
fn token_secret_has_the_same_content_as_yaml_and_json() {
    let token = CreatedToken {
        cluster: "east".to_owned(),
        token: "isthmus1.east.c2VjcmV0.0123456789abcdef".to_owned(),
        expires_unix_millis: 1,
        ttl_seconds: 3600,
        replace: false,
        has_agent: false,
    };

    let yaml = token.secret("isthmus-system", "isthmus-join");
    insta::assert_snapshot!("token_secret", yaml);

    let object = token.secret_object("isthmus-system", "isthmus-join");
    let parsed: serde_json::Value = serde_saphyr::from_str(&yaml).unwrap();
    assert_eq!(parsed, serde_json::to_value(object).unwrap());
}

#[test]
fn version_does_not_need_a_server() {
    let version = Version {
        client: "0.1.0",
        commit: None,
        server: None,
        server_unknown: Some("no server responded".to_owned()),
    };
    insta::assert_snapshot!("version", text_and_json(&version));
}

#[test]
fn traffic_shows_rates_and_latencies() {
    let mut latencies = Latencies::default();
    [470, 4_700, 47_000]
        .into_iter()
        .for_each(|micros| latencies.record(micros, 1));

    let gateway = TrafficStats {
        connections: 12,
        failed_connections: 3,
        bytes_sent: 90_000,
        latencies,
        ..TrafficStats::default()
    };

    let envoy = TrafficStats {
        requests: 600,
        connections: 2,
        bytes_received: 60_000_000,
        ..TrafficStats::default()
    };

    let retried = TrafficStats {
        failed_attempts: 4,
        ..TrafficStats::default()
    };

    let calls = [
        (Some("west"), gateway),
        (None, envoy),
        (Some("south"), retried),
    ];

    let calls = calls.map(|(target, stats)| {
        import_to_wire((
            &(
                service("demo/echo"),
                target.map(|target| target.parse().unwrap()),
            ),
            &stats,
        ))
    });

    let east = CallerTraffic {
        edges: Vec::new(),
        unavailable: Vec::new(),
        caller: "east".to_owned(),
        interval_millis: 5_000,
        calls: calls.into(),
    };

    let flow = |from: &str, to: &str, bytes_per_second, retransmitted_ppm| Flow {
        from: from.to_owned(),
        to: to.to_owned(),
        bytes_per_second,
        retransmitted_ppm,
    };

    let flows = vec![
        flow("east", "west", 18_000, Some(1_200)),
        flow("west", "east", 12_000_000, None),
    ];

    let response = TrafficResponse {
        callers: vec![east],
        flows,
        silent_clusters: vec!["south".to_owned()],
    };
    insta::assert_snapshot!(
        "traffic",
        text_and_json(&traffic::report(response).unwrap())
    );
}

#[test]
fn check_fails_with_the_problems() {
    let lagging = Problem::ServerLagging {
        server: 3,
        entries: 5_000,
    };

    let problems = || vec![Finding::from(lagging.clone())];
    let check = |critical_only| {
        Check::new(
            problems(),
            Options {
                wait: None,
                critical_only,
            },
        )
    };

    insta::assert_snapshot!("check", text_and_json(&check(false)));
    assert_eq!(check(false).to_result().unwrap_err().kind(), Kind::Refused);
    assert!(check(true).healthy && check(true).to_result().is_ok());
}

#[test]
fn status_reports_the_servers_that_the_leader_finds_stalled() {
    let reports = |id, stalled| {
        ServerState::Up(
            StatusResponse {
                stalled_servers: vec![stalled],
                ..response(id, Some(2))
            }
            .into(),
        )
    };

    let servers = vec![
        server(1, "follower", up(1)),
        server(2, "leader", reports(2, 3)),
        server(3, "follower", reports(3, 1)),
    ];

    let status = Status::new(response(1, Some(2)), servers);
    let problems: Vec<_> = status
        .problems
        .iter()
        .map(|found| (found.problem.code(), found.problem.subject()))
        .collect();

    assert_eq!(
        problems,
        [
            ("no_spare", String::new()),
            ("server_stalled", "server 3".to_owned())
        ]
    );
}
