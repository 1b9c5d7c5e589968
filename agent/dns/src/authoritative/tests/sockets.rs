//! The name server over real sockets.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, UdpSocket};

use super::*;
use crate::sockets::MAX_CONNECTIONS;

/// Limits how long a broken test hangs.
const DEADLINE: Duration = Duration::from_secs(20);

/// The server stops with the runtime of the test.
async fn start(
    options: &AuthoritativeOptions,
    table: &HostTable,
) -> (Vec<SocketAddr>, AuthoritativeMetrics) {
    let server = AuthoritativeServer::bind(options, table.clone(), &mut Registry::default())
        .await
        .unwrap();
    let started = (server.local_addrs().to_vec(), server.metrics());
    tokio::spawn(server.run(std::future::pending()));
    started
}

fn packet(name: &str) -> Vec<u8> {
    question(name, RecordType::A).to_vec().unwrap()
}

async fn udp_client(server: SocketAddr) -> UdpSocket {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    socket.connect(server).await.unwrap();
    socket
}

async fn ask_udp(socket: &UdpSocket, name: &str) -> Message {
    socket.send(&packet(name)).await.unwrap();
    let mut buffer = Vec::with_capacity(512);
    timeout(DEADLINE, socket.recv_buf(&mut buffer))
        .await
        .unwrap()
        .unwrap();
    Message::from_vec(&buffer).unwrap()
}

async fn ask_tcp(stream: &mut TcpStream, name: &str) -> String {
    let query = packet(name);
    stream
        .write_all(
            &[
                &u16::try_from(query.len()).unwrap().to_be_bytes(),
                &query[..],
            ]
            .concat(),
        )
        .await
        .unwrap();

    let mut response = vec![
        0;
        timeout(DEADLINE, stream.read_u16())
            .await
            .unwrap()
            .unwrap()
            .into()
    ];

    stream.read_exact(&mut response).await.unwrap();
    summary(&Message::from_vec(&response).unwrap())
}

#[tokio::test]
async fn server_follows_its_table_on_all_addresses() {
    let table = HostTable::default();
    let options = AuthoritativeOptions {
        listen: vec![parse("127.0.0.1:0"); 2],
        ..options()
    };
    let (addresses, metrics) = start(&options, &table).await;

    for expected in ["ServFail", "192.0.2.1 192.0.2.2"] {
        for &address in &addresses {
            assert_eq!(
                summary(&ask_udp(&udp_client(address).await, "www.g.test").await),
                expected
            );
            let mut stream = TcpStream::connect(address).await.unwrap();
            assert_eq!(ask_tcp(&mut stream, "www.g.test").await, expected);
            assert_eq!(ask_tcp(&mut stream, "www.other.test").await, "Refused");
        }

        table.set(hosts());
    }

    assert_eq!(metrics.queries(Outcome::servfail, Transport::Udp), 2);
    assert_eq!(metrics.queries(Outcome::refused, Transport::Tcp), 4);
}

#[tokio::test]
async fn limited_client_continues_over_tcp() {
    let table = HostTable::default();
    table.set(hosts());

    let (addresses, metrics) = start(
        &AuthoritativeOptions {
            responses_per_second: 1,
            ..options()
        },
        &table,
    )
    .await;
    let socket = udp_client(addresses[0]).await;

    // The second query within one second slips.
    timeout(DEADLINE, async {
        while !ask_udp(&socket, "dual.g.test").await.truncation {}
    })
    .await
    .unwrap();
    assert_eq!(metrics.queries(Outcome::slipped, Transport::Udp), 1);

    let mut stream = TcpStream::connect(addresses[0]).await.unwrap();
    for _ in 0..5 {
        assert_eq!(ask_tcp(&mut stream, "dual.g.test").await, "192.0.2.1");
    }
}

#[tokio::test]
async fn connections_of_one_prefix_do_not_evict_another() {
    let table = HostTable::default();
    table.set(hosts());

    let (addresses, _) = start(&options(), &table).await;
    let connect = async |from: &str| {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(parse(from)).unwrap();
        let mut stream = socket.connect(addresses[0]).await.unwrap();
        assert_eq!(ask_tcp(&mut stream, "dual.g.test").await, "192.0.2.1");
        stream
    };

    let mut other = connect("127.0.1.1:0").await;
    let mut crowd = Vec::new();
    for n in 0..MAX_CONNECTIONS {
        crowd.push(connect(&format!("127.0.0.{}:0", n % 250 + 1)).await);
        assert_eq!(ask_tcp(&mut other, "dual.g.test").await, "192.0.2.1");
    }

    assert_eq!(
        timeout(DEADLINE, crowd[0].read(&mut [0]))
            .await
            .unwrap()
            .unwrap(),
        0
    );
}

#[tokio::test]
async fn silent_clients_do_not_lock_out_a_resolver_with_the_same_address() {
    let table = HostTable::default();
    table.set(hosts());
    let (addresses, _) = start(&options(), &table).await;

    let mut silent = Vec::new();
    for number in 0..MAX_CONNECTIONS + 16 {
        let mut stream = TcpStream::connect(addresses[0]).await.unwrap();
        stream.write_all(&[0, 30, 1][..number % 4]).await.unwrap();
        silent.push(stream);

        let mut resolver = TcpStream::connect(addresses[0]).await.unwrap();
        assert_eq!(ask_tcp(&mut resolver, "dual.g.test").await, "192.0.2.1");
    }
    assert_eq!(
        timeout(DEADLINE, silent[0].read(&mut [0]))
            .await
            .unwrap()
            .unwrap(),
        0
    );
}

#[tokio::test(start_paused = true)]
async fn incomplete_query_ends_its_connection() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client = TcpStream::connect(listener.local_addr().unwrap())
        .await
        .unwrap();
    client.write_all(&[0, 30, 1]).await.unwrap();

    let serving = serve_connection(
        listener.accept().await.unwrap().0,
        Arc::new(responder(&options(), hosts())),
    );
    timeout(DEADLINE, serving).await.unwrap();
}

#[tokio::test]
async fn address_in_use_is_an_error() {
    let (listen, _) = start(&options(), &HostTable::default()).await;
    let options = AuthoritativeOptions {
        listen,
        ..options()
    };
    let bound =
        AuthoritativeServer::bind(&options, HostTable::default(), &mut Registry::default()).await;
    assert!(matches!(bound, Err(AuthoritativeError::Bind { .. })));
}
