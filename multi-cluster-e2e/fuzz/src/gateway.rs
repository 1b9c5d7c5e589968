//! The first bytes of a connection to an east-west gateway or a node proxy.

use std::fmt::Debug;
use std::sync::Arc;

use agent_data_plane::ClusterTag;
use east_west_gateway_route::forwarded_handshake::{ForwardedHandshake, Phase, is_lone_hello};
use east_west_gateway_route::http_exchange::HttpExchange;
use east_west_gateway_route::prefix::{self, PROXIED, Parsed, ReverseHeader};
use east_west_gateway_route::records::RecordPosition;
use east_west_gateway_route::{
    ClientHello, ClientKey, ClientProtocol, HelloParser, Progress, RefusalReason, proxy_header, sni,
};
use federation_model::testing::parse;
use rustls::server::Acceptor;
use rustls::{ClientConfig, ClientConnection, RootCertStore};

const NAME: &str = "outbound_.80_.v1_.echo.demo.svc.clusterset.local";

pub(crate) fn check(input: &[u8]) -> bool {
    // The last byte also chooses where TCP splits the input.
    let piece = usize::from(input.last().copied().unwrap_or_default()) + 1;
    if input.len() >= proxy_header::MAX_HEADER {
        assert_ne!(proxy_header::parse(input), Ok(Parsed::NeedMore));
    }

    let rest = skip_prefix(input, piece, proxy_header::parse);
    let rest = skip_prefix(rest, piece, |bytes| Ok(prefix::parse_proxied(bytes)));
    if let Ok(Parsed::Complete {
        value: Some(header),
        length,
    }) = prefix::parse_reverse_header(rest)
    {
        assert!(header.encode().eq_ignore_ascii_case(&rest[..length]));
    }
    let rest = skip_prefix(rest, piece, prefix::parse_reverse_header);

    check_records(rest, piece);
    check_forwarded(rest, piece)
        | check_hello(rest, piece)
        | check_plaintext(rest, piece)
        | str::from_utf8(rest).is_ok_and(check_name)
}

/// Further bytes do not change a decision, and a prefix is never accepted differently when it
/// arrives in pieces.
fn skip_prefix<T: Debug + PartialEq>(
    input: &[u8],
    piece: usize,
    parse: impl Fn(&[u8]) -> Result<Parsed<T>, RefusalReason>,
) -> &[u8] {
    let whole = parse(input);
    let early = parse(&input[..piece.min(input.len())]);
    assert!(
        early == Ok(Parsed::NeedMore) || early == whole,
        "{early:?}, and then {whole:?}"
    );

    match whole {
        Ok(Parsed::Complete { length, .. }) => &input[length..],
        _ => input,
    }
}

fn check_records(input: &[u8], piece: usize) {
    let mut whole = RecordPosition::default();
    let mut in_pieces = RecordPosition::default();
    let length: usize = input
        .chunks(piece)
        .map(|bytes| in_pieces.advance(bytes))
        .sum();
    assert_eq!(length, whole.advance(input));
    assert_eq!(in_pieces, whole);
}

/// The server and the client take turns at each `|`.
fn check_forwarded(input: &[u8], piece: usize) -> bool {
    assert!(!(is_lone_hello(input) && is_lone_hello(&[input, b"x"].concat())));

    let follow = |size| {
        let mut handshake = ForwardedHandshake::default();
        let mut phase = Phase::default();
        let sides = [
            ForwardedHandshake::server_sent,
            ForwardedHandshake::client_sent,
        ];

        for (turn, sent) in input
            .split(|byte| *byte == b'|')
            .zip(sides.into_iter().cycle())
        {
            for bytes in turn.chunks(size) {
                let next = sent(&mut handshake, bytes).ok()?;
                assert!(next >= phase);
                phase = next;
            }
        }

        Some(phase)
    };
    let whole = follow(usize::MAX);
    assert_eq!(follow(piece), whole);
    whole == Some(Phase::Answered)
}

fn check_hello(input: &[u8], piece: usize) -> bool {
    let whole = HelloParser::default().feed(input);
    let mut parser = HelloParser::default();
    let in_pieces = input
        .chunks(piece)
        .map(|bytes| parser.feed(bytes))
        .find(|it| *it != Ok(Progress::NeedMore));
    assert_eq!(in_pieces.unwrap_or(Ok(Progress::NeedMore)), whole);

    let Ok(Progress::Complete(hello)) = whole else {
        return false;
    };
    for key in hello
        .alpn
        .iter()
        .filter_map(|protocol| ClientKey::from_alpn(protocol))
    {
        assert_eq!(ClientKey::from_alpn(key.to_alpn().as_bytes()), Some(key));
    }
    compare_with_rustls(input, &hello);
    hello.server_name.as_deref().is_some_and(check_name)
}

/// The TLS server must see the name and the protocols by which the gateway has routed the
/// connection.
fn compare_with_rustls(mut input: &[u8], ours: &ClientHello) {
    let mut acceptor = Acceptor::default();
    while acceptor.read_tls(&mut input).is_ok_and(|length| length > 0) {}
    let Ok(Some(accepted)) = acceptor.accept() else {
        return;
    };

    let theirs = accepted.client_hello();
    if let Some(name) = theirs.server_name() {
        assert!(
            ours.server_name
                .as_deref()
                .is_some_and(|own| own.eq_ignore_ascii_case(name)),
            "{name}"
        );
    }
    assert!(
        theirs
            .alpn()
            .into_iter()
            .flatten()
            .eq(ours.alpn.iter().map(|protocol| &**protocol))
    );
}

fn check_name(name: &str) -> bool {
    if let tag @ Some(_) = ClusterTag::in_server_name(name) {
        assert!(
            name.to_ascii_lowercase()
                .contains(&ClusterTag::prepend(tag, ""))
        );
    }

    let Ok((target, _)) = sni::parse(name) else {
        return false;
    };

    assert_eq!(sni::parse(&target.sni()), Ok((target, String::new())));

    true
}

/// `|` separates a request from its response.
fn check_plaintext(input: &[u8], piece: usize) -> bool {
    let _ = ClientProtocol::detect(input);
    let Some(end) = input.iter().position(|byte| *byte == b'|') else {
        return false;
    };

    let mut exchange = HttpExchange::default();
    input[..end]
        .chunks(piece)
        .for_each(|bytes| exchange.observe_request(bytes));
    input[end + 1..]
        .chunks(piece)
        .for_each(|bytes| exchange.observe_response(bytes));
    exchange.is_idle()
}

fn client_hello(max_fragment_size: Option<usize>) -> Vec<u8> {
    // A post-quantum key would be most of the message.
    let mut provider = rustls::crypto::aws_lc_rs::default_provider();
    provider.kx_groups = vec![rustls::crypto::aws_lc_rs::kx_group::X25519];
    let builder =
        ClientConfig::builder_with_provider(provider.into()).with_safe_default_protocol_versions();
    let mut config = builder
        .unwrap()
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    config.alpn_protocols = vec![
        "istio".into(),
        ClientKey::of(parse("192.0.2.1")).to_alpn().into(),
    ];
    config.max_fragment_size = max_fragment_size;

    let mut client = ClientConnection::new(Arc::new(config), NAME.try_into().unwrap()).unwrap();
    let mut bytes = Vec::new();
    while client.wants_write() {
        client.write_tls(&mut bytes).unwrap();
    }
    bytes
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let version_2 = |fields: &[u8], rest: &[u8]| [b"\r\n\r\n\0\r\nQUIT\n", fields, rest].concat();
    let prefixes = [
        Vec::new(),
        version_2(&[0x20, 0, 0, 0], &[]),
        version_2(
            &[0x21, 0x11, 0, 16],
            &[192, 0, 2, 1, 192, 0, 2, 2, 1, 1, 1, 187, 4, 0, 1, 0],
        ),
        version_2(&[0x21, 0x21, 0, 36], &[1; 36]),
        b"PROXY TCP4 192.0.2.1 192.0.2.2 4000 443\r\n".to_vec(),
        b"PROXY TCP6 2001:db8::1 2001:db8::2 4000 443\r\n".to_vec(),
        b"PROXY UNKNOWN\r\n".to_vec(),
        [
            PROXIED,
            &ReverseHeader {
                replica: 7,
                ticket: 9,
            }
            .encode(),
        ]
        .concat(),
    ];

    let others = [
        client_hello(Some(64)),
        b"\x16\x03\x03\0\x01a|\x17\x03\x03\0\x01b|\x17\x03\x03\0\x01c".to_vec(),
        NAME.replace("v1", &ClusterTag::prepend(Some(ClusterTag::of(&parse("west"))), "v1")).into(),
        b"POST / HTTP/1.1\r\ncontent-length: 1\r\n\r\na|HTTP/1.1 204 No Content\r\n\r\n".to_vec(),
        b"GET / HTTP/1.1\r\n\r\n|HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n"
            .to_vec(),
    ];

    prefixes
        .into_iter()
        .map(|prefix| [prefix, client_hello(None)].concat())
        .chain(others)
        .collect()
}
