//! Packets that are not valid queries.

use super::*;

#[tokio::test]
async fn malformed_packets_are_counted_and_do_not_block_clients() {
    let server = start_with_table().await;
    let good = question("echo.demo.svc.clusterset.local.", RecordType::A)
        .to_vec()
        .unwrap();
    let mut response = good.clone();
    response[2] |= 0x80;

    let mut counts = good.clone();
    counts[4..12].fill(0xff);
    let sender = UdpSocket::bind(ANY).await.unwrap();

    for packet in [
        &good[..5],
        &response,
        &[],
        &counts,
        &good[..20],
        &[0x42; 4_096],
    ] {
        sender.send_to(packet, server.address).await.unwrap();
    }

    // The server reads the packets of one socket in order: after this response it has handled all
    // earlier ones.
    let mut buffer = [0; 512];
    sender.send_to(&good, server.address).await.unwrap();

    loop {
        let size = tokio::time::timeout(DEADLINE, sender.recv(&mut buffer))
            .await
            .expect("a response")
            .unwrap();
        if Message::from_vec(&buffer[..size]).is_ok_and(|answer| !answer.answers.is_empty()) {
            break;
        }
    }

    let count = |reason| server.metrics.malformed_packets(reason);
    assert_eq!(count(Malformed::short), 2);
    assert_eq!(count(Malformed::response), 1);
    assert_eq!(
        (count(Malformed::counts), count(Malformed::undecodable)),
        (1, 1)
    );

    // An idle connection, half a length prefix, or a length without data do not block other
    // clients.
    for bytes in [&[][..], &[0x12], &[0xff, 0xff, 1, 2, 3]] {
        let mut idle = TcpStream::connect(server.address).await.unwrap();
        idle.write_all(bytes).await.unwrap();

        let mut stream = TcpStream::connect(server.address).await.unwrap();
        let answer = query_tcp(
            &mut stream,
            &question("echo.demo.svc.clusterset.local.", RecordType::A),
        )
        .await;
        assert_eq!(addresses(&answer), ["240.240.0.1"]);
    }
}

/// The variable `ISTHMUS_FUZZ_INPUTS` sets their number, when the test is built.
#[test]
fn changed_queries_are_handled() {
    use agent_dns::prepared::PreparedResponses;
    use agent_dns::wire::{Action, Responder};

    let count: u32 =
        option_env!("ISTHMUS_FUZZ_INPUTS").map_or(20_000, |count| count.parse().unwrap());
    let shared = SharedTable::not_loaded();
    shared.set(table());

    let mut responses = PreparedResponses::new(Responder {
        table: shared,
        metrics: Default::default(),
        forwards: true,
    });

    let mut query = question(
        "_http._tcp.echo.demo.svc.clusterset.local.",
        RecordType::SRV,
    );
    query.set_edns(Edns::new());

    let queries = [
        query,
        question("db.data.svc.clusterset.local.", RecordType::A),
    ]
    .map(|query| query.to_vec().unwrap());

    let mut random = StdRng::seed_from_u64(1);
    let mut answered = 0;

    for _ in 0..count {
        let mut packet = queries[random.random_range(0..queries.len())].clone();
        for _ in 0..random.random_range(0..6) {
            let at = random.random_range(0..packet.len());
            match random.random_range(0..4) {
                0 => packet.truncate(at.max(1)),
                1 => packet.insert(at, random.random()),
                _ => packet[at] = random.random(),
            }
        }

        if let Action::Answer(response, _) | Action::Reply(response) = responses.handle(&packet) {
            assert_eq!(response[..2], packet[..2], "the id is that of the query");
            answered += 1;
        }
    }

    assert!(answered > 0);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 4_096, failure_persistence: None, ..ProptestConfig::default() })]

    /// For any input, the server sends nothing or a valid response.
    #[test]
    fn any_packet_is_handled(
        bytes in proptest::collection::vec(any::<u8>(), 0..200),
        header in any::<bool>(),
        tcp in any::<bool>(),
    ) {
        use agent_dns::wire::{Action, Responder, Transport};
        let shared = SharedTable::not_loaded();
        shared.set(table());
        let responder = Responder { table: shared, metrics: Default::default(), forwards: true };
        let mut packet = bytes;
        if header && packet.len() >= 12 {
            // A header that passes the first checks: a query with one question.
            packet[2..12].copy_from_slice(&[1, 0, 0, 1, 0, 0, 0, 0, 0, 0]);
        }
        let transport = if tcp { Transport::Tcp } else { Transport::Udp };
        if let Action::Reply(reply) = responder.handle(&packet, transport) {
            let reply = Message::from_vec(&reply).expect("a decodable response");
            prop_assert_eq!(reply.metadata.message_type, MessageType::Response);
        }
    }
}
