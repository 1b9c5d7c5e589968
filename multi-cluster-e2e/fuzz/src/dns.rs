//! A packet for both DNS listeners.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use agent_dns::SharedTable;
use agent_dns::authoritative::{self, AuthoritativeOptions, HostTable, Verdict};
use agent_dns::prepared::PreparedResponses;
use agent_dns::wire::{Action, MAX_UDP_BYTES, Responder, Transport};
use agent_ir::dns::{DnsEndpoint, DnsKind, DnsPort, DnsService, DnsTable};
use federation_model::export::Protocol;
use federation_model::failover::{HostState, HostTarget};
use federation_model::global_host::{HostGrant, IngressHost};
use federation_model::testing::parse;
use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query};
use hickory_proto::rr::rdata::opt::EdnsOption;
use hickory_proto::rr::{Name, RecordType};

static PUBLIC: LazyLock<authoritative::Responder> = LazyLock::new(|| {
    let addresses = ["192.0.2.1", "2001:db8::1"]
        .into_iter()
        .map(parse)
        .collect();
    let target = HostTarget {
        cluster: parse("east"),
        ingress: IngressHost {
            addresses,
            alias: None,
            is_ready: true,
        },
        grant: Some(HostGrant::default()),
        state: HostState::Healthy,
        share: 1_000,
    };
    let table = HostTable::default();
    table.set(BTreeMap::from(
        ["www.g.test", "*.apps.g.test"].map(|host| (parse(host), vec![target.clone()])),
    ));

    let options = AuthoritativeOptions::new(Vec::new(), parse("g.test"), vec![parse("ns.test")]);
    authoritative::Responder::new(&options, table, Default::default())
});

static CLUSTERSET: LazyLock<Responder> = LazyLock::new(|| {
    let endpoint = |n| DnsEndpoint {
        is_drained: false,
        target_ports: Vec::new(),
        cluster: parse("west"),
        hostname: format!("db-{n}"),
        address: [10, 0, 0, n].into(),
    };

    let ports = vec![DnsPort {
        name: Some(parse("sql")),
        protocol: Protocol::Tcp,
        port: 5_432,
    }];

    // Its SRV records do not fit into 512 bytes.
    let service = DnsService {
        kind: DnsKind::Headless((1..=9).map(endpoint).collect()),
        ports,
    };
    let table = SharedTable::not_loaded();
    table.set(DnsTable {
        services: [(parse("data/db"), Arc::new(service))].into(),
    });

    Responder {
        table,
        metrics: Default::default(),
        forwards: false,
    }
});

pub(crate) fn check(packet: &[u8]) -> bool {
    let mut prepared = PreparedResponses::new(CLUSTERSET.clone());
    let internal = response_of(prepared.handle(packet));
    let public = PUBLIC.handle(packet, Transport::Udp, Verdict::Respond);

    // Two servers that answered responses would keep each other busy.
    let is_query = packet.len() >= 12 && packet[2] & 0x80 == 0;
    assert_eq!((internal.is_some(), public.is_some()), (is_query, is_query));
    let Some((internal, public)) = internal.zip(public) else {
        return false;
    };

    let query = Message::from_vec(packet).ok();
    let internal = check_response(packet, query.as_ref(), &internal);
    let public = check_response(packet, query.as_ref(), &public);
    let zone = Name::from_ascii("g.test.").unwrap();
    assert!(
        !public.recursion_available
            && public
                .answers
                .iter()
                .all(|record| zone.zone_of(&record.name))
    );

    if internal.authoritative {
        let mut again = Message::from_vec(&response_of(prepared.handle(packet)).unwrap()).unwrap();
        assert!(
            again
                .answers
                .iter()
                .all(|record| internal.answers.contains(record))
        );

        again.answers.clone_from(&internal.answers);
        assert_eq!(
            again, internal,
            "a prepared response differs only in its order"
        );
    }
    internal.authoritative || public.authoritative
}

fn response_of(action: Action) -> Option<Vec<u8>> {
    match action {
        Action::Reply(response) | Action::Answer(response, _) => Some(response),
        Action::Drop => None,
        Action::Forward(_) => panic!("there is no forwarder"),
    }
}

/// `query` is the packet as hickory's own decoder reads it.
fn check_response(packet: &[u8], query: Option<&Message>, bytes: &[u8]) -> Message {
    let response = Message::from_vec(bytes).unwrap();
    assert_eq!(
        (&bytes[..2], response.message_type),
        (&packet[..2], MessageType::Response)
    );
    assert!(bytes.len() <= MAX_UDP_BYTES.into());

    if let Some(query) = query {
        assert!(bytes.len() <= query.max_payload().into());
        assert!(
            query.edns.is_none() || response.edns.is_some(),
            "the OPT record is missing"
        );
        assert!(query.queries.len() != 1 || response.queries == query.queries);
    }
    response
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut edns = Edns::new();
    edns.set_max_payload(1_232)
        .options_mut()
        .insert(EdnsOption::Unknown(10, vec![7; 8]));

    let mut seeds = Vec::new();
    for (name, kind) in [
        ("www.g.test.", RecordType::A),
        ("a.b.apps.g.test.", RecordType::AAAA),
        ("g.test.", RecordType::NS),
        ("db.data.svc.clusterset.local.", RecordType::A),
        ("db-1.west.db.data.svc.clusterset.local.", RecordType::A),
        ("_sql._tcp.db.data.svc.clusterset.local.", RecordType::SRV),
        ("dns-version.clusterset.local.", RecordType::TXT),
    ] {
        let mut message = Message::new(1, MessageType::Query, OpCode::Query);
        message.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
        seeds.push(message.to_vec().unwrap());
        message.set_edns(edns.clone());
        seeds.push(message.to_vec().unwrap());
    }
    seeds
}
