//! Proxy URLs, `NO_PROXY`, and tunnels through a fake proxy.

use tokio::net::TcpListener;

use super::*;

const ESTABLISHED: &str = "HTTP/1.1 200 Connection established\r\nVia: 1.1 fake\r\n\r\n";

/// Connects through a proxy that sends `response` byte by byte, and then `pong` for `ping`. Returns
/// the request, and the answer to `ping` or the error, with `PROXY` for the proxy's address.
async fn connect(user_info: &str, host: &str, response: &str) -> (String, Result<String, String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let proxy = HttpProxy::new(&format!("http://{user_info}{address}"), "").unwrap();

    let serve = async {
        let mut stream = listener.accept().await.unwrap().0;
        let mut request = Vec::new();
        stream.set_nodelay(true).unwrap();
        while !request.ends_with(b"\r\n\r\n") {
            request.push(stream.read_u8().await.unwrap());
        }

        for byte in response.bytes() {
            // The client may have given up.
            let _ = stream.write_u8(byte).await;
            tokio::task::yield_now().await;
        }

        if response.ends_with("\n\r\n") || response.ends_with("\n\n") {
            let mut ping = [0; 4];
            if stream.read_exact(&mut ping).await.is_ok() && &ping == b"ping" {
                stream.write_all(b"pong").await.unwrap();
            }
        }

        String::from_utf8(request).unwrap()
    };

    let host = host.to_owned();
    let call = tokio::spawn(async move {
        let mut stream = proxy.connect(&host, 443).await?;
        let mut answer = String::new();
        stream.write_all(b"ping").await?;
        stream.read_to_string(&mut answer).await?;
        io::Result::Ok(answer)
    });

    (
        serve.await,
        call.await
            .unwrap()
            .map_err(|error| error.to_string().replace(&address, "PROXY")),
    )
}

#[test]
fn proxy_url_is_accepted_in_its_usual_forms() {
    for (url, address, credentials) in [
        ("http://proxy.test:3128", "proxy.test:3128", None),
        (" HTTP://proxy.test:3128/\r\n", "proxy.test:3128", None),
        ("proxy.test:3128", "proxy.test:3128", None),
        ("http://proxy.test/", "proxy.test:80", None),
        ("http://[fd00::1]:3128", "[fd00::1]:3128", None),
        ("[fd00::1]", "[fd00::1]:80", None),
        (
            "user:secret@10.0.0.1:3128",
            "10.0.0.1:3128",
            Some("user:secret"),
        ),
        (
            "http://token@proxy.test:3128",
            "proxy.test:3128",
            Some("token:"),
        ),
        (
            "http://corp%5Cuser:s%40cr%C3%A9t%25@proxy.test:1",
            "proxy.test:1",
            Some("corp\\user:s@crét%"),
        ),
        (
            "http://user:12/s@c#r:e?t%@proxy.test:1/",
            "proxy.test:1",
            Some("user:12/s@c#r:e?t%"),
        ),
    ] {
        let proxy = HttpProxy::new(url, "").unwrap();
        assert_eq!(
            format!("{proxy} {proxy:?}"),
            format!("{address} HttpProxy({address:?})")
        );

        assert_eq!(
            proxy.credentials,
            credentials.map(|text| BASE64_STANDARD.encode(text).into()),
            "{url}"
        );
    }
}

#[test]
fn invalid_proxy_url_is_rejected() {
    for url in [
        "https://proxy.test:3128",
        "socks5://user:secret@proxy.test:1080",
        "://proxy.test",
    ] {
        assert_eq!(HttpProxy::new(url, ""), Err(InvalidProxy::Scheme), "{url}");
    }

    for address in [
        "",
        ":1",
        "a:",
        "a:0",
        "a:65536",
        "a b:1",
        "a:1/proxy.pac",
        "fd00::1",
        "[a]:1",
        "a:b@",
    ] {
        assert_eq!(
            HttpProxy::new(&format!("http://{address}"), ""),
            Err(InvalidProxy::Address),
            "{address}"
        );
    }

    assert_eq!(
        HttpProxy::new("user:secret%40proxy.test:3128", ""),
        Err(InvalidProxy::Address)
    );
}

#[test]
fn uppercase_variables_win_unless_they_are_empty() {
    let read = |variables: &[(&str, &str)]| {
        let get = |name: &str| {
            variables
                .iter()
                .find(|it| it.0 == name)
                .map(|it| it.1.to_owned())
        };
        HttpProxy::from_variables(get).unwrap()
    };

    assert_eq!(
        read(&[
            ("HTTPS_PROXY", " "),
            ("HTTP_PROXY", "a:1"),
            ("NO_PROXY", "x")
        ]),
        None
    );

    let both = [
        ("https_proxy", "b:1"),
        ("HTTPS_PROXY", "a:1"),
        ("no_proxy", "y"),
        ("NO_PROXY", "x"),
    ];
    assert_eq!(read(&both), HttpProxy::new("a:1", "x").ok());

    let empty = [
        ("https_proxy", "b:1"),
        ("HTTPS_PROXY", ""),
        ("no_proxy", "y"),
        ("NO_PROXY", ""),
    ];
    assert_eq!(read(&empty), HttpProxy::new("b:1", "y").ok());
}

#[test]
fn no_proxy_matches_domains_addresses_and_ranges() {
    let applies = |list, host| {
        HttpProxy::new("proxy.test:3128", list)
            .unwrap()
            .applies_to(host, 443)
    };
    let list = "Corp.test, .svc,*.lab.test.  10.0.0.0/8,,192.0.2.1,[fd00::1],fd01::/16,api.test:6443,2.2,.";

    for host in [
        "corp.test",
        "a.b.CORP.test.",
        "server.isthmus.svc",
        "a.lab.test",
    ] {
        assert!(!applies(list, host), "{host}");
    }

    for host in [
        "10.1.2.3",
        "::ffff:10.1.2.3",
        "192.0.2.1",
        "fd00::1",
        "fd01::2",
    ] {
        assert!(!applies(list, host), "{host}");
    }

    for host in [
        "mycorp.test",
        "corp.test.example",
        "api.test",
        "192.0.2.2",
        "fd00::2",
        "127.0.0.1",
    ] {
        assert!(applies(list, host) && applies("", host), "{host}");
        assert!(!applies("a.test,*", host), "{host}");
    }
}

#[tokio::test]
async fn tunnel_carries_bytes_after_the_headers() {
    let (request, answer) = connect("Aladdin:open%20sesame@", "server.test", ESTABLISHED).await;
    let expected = "CONNECT server.test:443 HTTP/1.1\r\nHost: server.test:443\r\n\
                    Proxy-Authorization: Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==\r\n\r\n";
    assert_eq!(
        (request.as_str(), answer.as_deref()),
        (expected, Ok("pong"))
    );

    let (request, answer) = connect("", "fd00::1", "HTTP/1.0 200\n\n").await;
    let expected = "CONNECT [fd00::1]:443 HTTP/1.1\r\nHost: [fd00::1]:443\r\n\r\n";
    assert_eq!(
        (request.as_str(), answer.as_deref()),
        (expected, Ok("pong"))
    );
}

#[tokio::test]
async fn errors_name_the_proxy_the_status_and_the_next_step() {
    let long = format!("HTTP/1.1 200 OK\r\nVia: {}\r\n\r\n", "a".repeat(17_000));
    for (user_info, response, expected) in [
        (
            "user:secret@",
            "HTTP/1.1 407 secret\r\n\r\n",
            "407 Proxy Authentication Required; check the user",
        ),
        (
            "",
            "HTTP/1.1 407 No\r\n\r\n",
            "407 Proxy Authentication Required; add credentials",
        ),
        (
            "user:secret@",
            "HTTP/1.1 403 No\r\n\r\n",
            "CONNECT a.test:443 with 403 Forbidden; allow CONNECT",
        ),
        (
            "",
            "HTTP/1.1 503 No\r\n\r\n",
            "503 Service Unavailable; check that the proxy can resolve",
        ),
        (
            "user:secret@",
            "SSH-2.0-secret\r\n",
            "its response is not HTTP; check HTTPS_PROXY",
        ),
        ("", "HTTP/1.1 2000 OK\r\n\r\n", "not HTTP"),
        (
            "",
            "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 403 No\r\n\r\n",
            "403 Forbidden",
        ),
        (
            "",
            "HTTP/1.1 101 Switching Protocols\r\n\r\n",
            "101 Switching Protocols",
        ),
        ("", "", "without a response"),
        ("", "HTTP/1.1 200 OK\r\n", "incomplete"),
        ("", long.as_str(), "too long"),
    ] {
        let error = connect(user_info, "a.test", response).await.1.unwrap_err();
        assert!(
            error.contains("the HTTP proxy PROXY") && error.contains(expected),
            "{error}"
        );
        assert!(!error.contains("secret"), "{error}");
    }
}

#[tokio::test]
async fn invalid_host_and_stopped_proxy_are_errors() {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let proxy = HttpProxy::new(&socket.local_addr().unwrap().to_string(), "").unwrap();
    let error = proxy.connect("a.test\r\nVia", 443).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidInput);

    let error = proxy.connect("a.test", 443).await.unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with(&format!("cannot use the HTTP proxy {proxy}: ")),
        "{error}"
    );
}

#[test]
fn no_proxy_entry_with_a_port_matches_only_that_port() {
    let proxy = HttpProxy::new(
        "proxy.test:3128",
        ".api.test:7400,192.0.2.1:7400,[fd00::1]:7400,fd00::2:443",
    )
    .unwrap();

    for host in ["api.test", "a.api.test", "192.0.2.1", "fd00::1"] {
        assert!(
            !proxy.applies_to(host, 7400) && proxy.applies_to(host, 443),
            "{host}"
        );
    }

    assert!(proxy.applies_to("fd00::2", 443) && !proxy.applies_to("fd00::2:443", 7400));
}

#[tokio::test]
async fn interim_responses_are_skipped_within_the_size_limit() {
    let response = |count| "HTTP/1.1 100 Continue\r\nVia: fake\r\n\r\n".repeat(count) + ESTABLISHED;
    assert_eq!(
        connect("", "a.test", &response(2)).await.1.as_deref(),
        Ok("pong")
    );
    assert!(read_response(response(1_000).as_bytes()).await.is_err());
}
