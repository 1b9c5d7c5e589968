//! The response of an HTTP proxy to `CONNECT`, and the headers of a request that has not been
//! authenticated yet.

use federation_kit::http_proxy::read_response;
use federation_kit::request_headers::{bearer_token, cookie, has_loopback_host, unverified_expiry};
use futures::FutureExt;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};

const TOKEN_HEADER: &str = "isthmus-token";

pub(crate) fn check(input: &[u8]) -> bool {
    check_response(input) | check_request(input)
}

fn check_response(input: &[u8]) -> bool {
    let read = |bytes: &[u8]| read_response(bytes).now_or_never().unwrap().ok();
    let Some(status) = read(input) else {
        return false;
    };
    assert!(!status.is_informational() || status == StatusCode::SWITCHING_PROTOCOLS);

    if status.is_success() {
        let mut lines = input.split_inclusive(|byte| *byte == b'\n');
        assert!(
            lines.any(|line| line == b"\r\n" || line == b"\n"),
            "the tunnel begins after the headers"
        );
        assert_eq!(
            read(&[input, b"HTTP/1.1 403 No\r\n\r\n"].concat()),
            Some(status)
        );
    }
    true
}

fn check_request(input: &[u8]) -> bool {
    let header = |line: &[u8]| {
        let colon = line.iter().position(|byte| *byte == b':')?;
        HeaderName::from_bytes(&line[..colon])
            .ok()
            .zip(HeaderValue::from_bytes(&line[colon + 1..]).ok())
    };
    let headers: HeaderMap = input
        .split(|byte| *byte == b'\n')
        .filter_map(header)
        .take(100)
        .collect();

    let token = bearer_token(&headers, TOKEN_HEADER);
    if let Some(token) = token {
        let values = Vec::from_iter(
            headers
                .get_all("authorization")
                .iter()
                .chain(headers.get_all(TOKEN_HEADER)),
        );
        assert!(values.len() == 1 && values[0].as_bytes().ends_with(token.as_bytes()));
    }
    let session = cookie(&headers, "session");
    assert!(session.is_none_or(|value| !value.contains(';')));

    token.and_then(unverified_expiry).is_some() | session.is_some() | has_loopback_host(&headers)
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let seeds = [
        "HTTP/1.1 200 Connection established\r\nVia: 1.1 proxy\r\n\r\n",
        "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.0 200\n\n",
        "HTTP/1.1 407 Proxy Authentication Required\r\n\r\n",
        "authorization:Bearer e30.eyJleHAiOjF9.c2ln\n",
        "isthmus-token:e30.eyJleHAiOjF9.c2ln\n",
        "cookie:a=b; session=x1\nhost:localhost\n",
        "host:[::1]:7402\n",
    ];

    seeds.map(Vec::from).into()
}
