#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;

use agent_ir::dns::{DnsEndpoint, DnsKind, DnsService};
use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query};
use hickory_proto::rr::rdata::opt::EdnsOption;
use hickory_proto::rr::{Name, RecordType};

use super::*;
use crate::SharedTable;

fn table(addresses: u8) -> DnsTable {
    let endpoint = |n| DnsEndpoint {
        is_drained: false,
        target_ports: Vec::new(),
        cluster: "west".parse().unwrap(),
        hostname: format!("db-{n}"),
        address: [10, 0, 0, n].into(),
    };

    let kind = DnsKind::Headless((1..=addresses).map(endpoint).collect());
    let service = DnsService {
        kind,
        ports: Vec::new(),
    };
    DnsTable {
        services: [("data/db".parse().unwrap(), Arc::new(service))].into(),
    }
}

fn query(id: u16, options: &[EdnsOption]) -> Vec<u8> {
    let mut message = Message::new(id, MessageType::Query, OpCode::Query);
    message.add_query(Query::query(
        Name::from_ascii("db.data.svc.clusterset.local.").unwrap(),
        RecordType::A,
    ));

    let mut edns = Edns::new();
    options
        .iter()
        .for_each(|option| edns.options_mut().insert(option.clone()));
    message.set_edns(edns);
    message.to_vec().unwrap()
}

/// The id and the addresses of the response.
fn ask(responses: &mut PreparedResponses, packet: &[u8]) -> (u16, Vec<String>) {
    let (Action::Reply(response) | Action::Answer(response, _)) = responses.handle(packet) else {
        panic!("no response")
    };

    let response = Message::from_vec(&response).unwrap();
    (
        response.metadata.id,
        response
            .answers
            .iter()
            .map(|record| record.data.to_string())
            .collect(),
    )
}

#[test]
fn responses_are_reused_until_the_table_changes() {
    let shared = SharedTable::not_loaded();
    let metrics = crate::metrics::DnsMetrics::default();
    let responder = Responder {
        table: shared.clone(),
        metrics: metrics.clone(),
        forwards: false,
    };

    let mut responses = PreparedResponses::new(responder);
    ask(&mut responses, &query(1, &[]));
    assert_eq!(responses.responses.len(), 0, "SERVFAIL is not kept");

    for count in [3, 2, 1] {
        shared.set(table(count));
        let mut first = BTreeSet::new();
        for id in 0..u16::from(count) {
            let (answered, addresses) = ask(&mut responses, &query(id, &[]));
            assert_eq!((answered, addresses.len()), (id, usize::from(count)));
            first.extend(addresses.into_iter().next());
        }

        assert_eq!(
            first.len(),
            usize::from(count),
            "the order depends on the id"
        );
        assert_eq!(responses.responses.len(), 1);
    }

    assert_eq!(
        metrics.responses(Zone::clusterset, hickory_proto::op::ResponseCode::NoError),
        6
    );

    // A cookie makes the query unique.
    ask(
        &mut responses,
        &query(1, &[EdnsOption::Unknown(10, vec![1; 8])]),
    );
    assert_eq!(responses.responses.len(), 1);
}
