//! The output of `incidents` and `transfers`.

use federation_api::federation as wire;
use federation_cli::output::Report;
use federation_cli::verbs::incidents::IncidentList;
use federation_cli::verbs::transfers::TransferList;

const NIGHT: u64 = 1_799_031_730_000;

fn text_and_json(report: &impl Report) -> String {
    let json = serde_json::to_string_pretty(report).unwrap();
    format!("{}\n{json}", report.to_text())
}

#[test]
fn incidents_name_clients_changes_and_gaps() {
    let incident = wire::Incident {
        problem: "not_exported".to_owned(),
        is_critical: true,
        text: "demo/web is no longer exported to east".to_owned(),
        start_unix_millis: NIGHT,
        end_unix_millis: Some(NIGHT + 78_000),
        impacts: vec![wire::Impact {
            service: "demo/web".to_owned(),
            client_cluster: "east".to_owned(),
            workloads: vec!["demo/frontend".to_owned()],
            served_by: Vec::new(),
            unavailable_millis: 78_000,
        }],
        changes: vec![wire::AuditRecord {
            at_unix_millis: NIGHT,
            actor: "agent of west".to_owned(),
            action: "export_removed".to_owned(),
            subject: "demo/web".to_owned(),
            ..wire::AuditRecord::default()
        }],
        page: "services/demo/web?since=1&until=2".to_owned(),
        ..wire::Incident::default()
    };

    let list = IncidentList::from(wire::IncidentsResponse {
        incidents: vec![incident],
        omitted: 2,
        now_unix_millis: NIGHT + 3_600_000,
        gaps: vec![wire::Gap {
            start_unix_millis: NIGHT + 600_000,
            end_unix_millis: NIGHT + 900_000,
        }],
    });
    insta::assert_snapshot!("incidents", text_and_json(&list));
}

#[test]
fn transfers_have_sums_gaps_and_csv() {
    let transfer = |server: &str, region: &str, received_bytes| wire::Transfer {
        service: "demo/web".to_owned(),
        client_cluster: "east".to_owned(),
        client_region: "eu".to_owned(),
        server_cluster: server.to_owned(),
        server_region: region.to_owned(),
        connections: 12,
        requests: 0,
        sent_bytes: 1_000,
        received_bytes,
    };

    let list = TransferList::from(wire::TransfersResponse {
        start_unix_millis: NIGHT,
        end_unix_millis: NIGHT + 3_600_000,
        transfers: vec![
            transfer("south", "us", 40_000_000),
            transfer("west", "eu", 10_000_000),
        ],
        unrecorded_millis: [("west".to_owned(), 300_000)].into(),
    });
    insta::assert_snapshot!("transfers", list.to_csv() + &text_and_json(&list));
}
