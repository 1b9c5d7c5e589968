use proptest::prelude::*;

use super::*;

const GET: &str = "GET / HTTP/1.1\r\nhost: a\r\n\r\n";
const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
const POST_HEAD: &str = "POST / HTTP/1.1\r\ncontent-length: 4\r\n\r\n";

/// Client and server take turns, and send pieces of `size` bytes. Returns whether the connection is
/// idle after each piece.
fn observe(exchange: &mut HttpExchange, turns: &[&str], size: usize) -> Vec<bool> {
    let sides = [
        HttpExchange::observe_request,
        HttpExchange::observe_response,
    ];

    let mut idle = Vec::new();
    for (turn, side) in turns.iter().zip(sides.iter().cycle()) {
        for piece in turn.as_bytes().chunks(size) {
            side(exchange, piece);
            idle.push(exchange.is_idle());
        }
    }

    idle
}

#[test]
fn connection_is_idle_only_after_the_last_byte_of_an_exchange() {
    let chunked =
        "Transfer-Encoding: Chunked\r\n\r\nA;x=y\r\n0\r\n\r\n0\r\n\r\n\r\n0\r\nsum: 1\r\n\r\n";

    let cases: [&[&str]; 9] = [
        &[GET, OK],
        &[GET, "HTTP/1.1 204\n\n"],
        &[
            GET,
            "HTTP/1.1 304 Not Modified\r\ncontent-length: 9\r\n\r\n",
        ],
        &[
            GET,
            "HTTP/1.0 200 OK\r\nconnection: keep-alive\r\ncontent-length: 0\r\n\r\n",
        ],
        &[
            "HEAD / HTTP/1.1\r\n\r\n",
            "HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n",
        ],
        &[
            "GET / HTTP/1.1\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n",
            OK,
        ],
        &[POST_HEAD, "HTTP/1.1 100 Continue\r\n\r\n", "\r\n\r\n", OK],
        &[POST_HEAD, OK, "late"],
        &[
            &format!("PUT / HTTP/1.1\r\n{chunked}"),
            &format!("HTTP/1.1 200 OK\r\n{chunked}"),
        ],
    ];

    let mut exchange = HttpExchange::default();

    for turns in cases {
        for size in 1..100 {
            let mut idle = observe(&mut exchange, turns, size);
            assert_eq!(
                (idle.pop(), idle.contains(&true)),
                (Some(true), false),
                "{turns:?} by {size}"
            );
        }
    }
}

#[test]
fn doubtful_connection_is_never_idle_again() {
    let with = |headers: &str| format!("HTTP/1.1 200 OK\r\n{headers}\r\n\r\n0\r\n\r\n");
    let cases: [[&str; 2]; 16] = [
        ["", "220 mail\r\n"],
        ["PRI * HTTP/2.0\r\n\r\n", OK],
        ["GET / HTTP/1.0\r\n\r\n", OK],
        ["CONNECT a:1 HTTP/1.1\r\n\r\n", OK],
        [&GET.repeat(2), OK],
        [
            &format!("GET /{} HTTP/1.1\r\n\r\n", "a".repeat(1 << 20)),
            OK,
        ],
        [GET, &OK.repeat(2)],
        [
            GET,
            &format!("HTTP/1.1 101 Switching Protocols\r\n\r\n{OK}"),
        ],
        [GET, "HTTP/1.1 200 OK\r\n\r\n"],
        [GET, &with("content-length: 5\r\nconnection: te, Close")],
        [
            GET,
            &with("content-length: 5\r\ntransfer-encoding: chunked"),
        ],
        [GET, &with("content-length: 6\r\ncontent-length: 5")],
        [GET, &with("content-length: +5")],
        [GET, &with("content-length: 18446744073709551621")],
        [GET, &with("folded: a\r\n content-length: 5")],
        [GET, &with("transfer-encoding: chunked, gzip")],
    ];

    for (index, [request, response]) in cases.into_iter().enumerate() {
        let idle = observe(
            &mut HttpExchange::default(),
            &[request, response, GET, OK],
            usize::MAX,
        );
        assert!(!idle.contains(&true), "case {index}");
    }
}

proptest! {
    #[test]
    fn result_does_not_depend_on_how_bytes_are_split(
        response in "HTTP/1\\.1 (100|200|204)\n(content-length: [0-3]\n|transfer-encoding: chunked\n){0,2}\n[01\r\n;é]{0,8}",
        size in 1..20_usize,
    ) {
        let is_idle = |size| observe(&mut HttpExchange::default(), &[GET, &response], size).pop();
        prop_assert_eq!(is_idle(size), is_idle(usize::MAX));
    }
}
