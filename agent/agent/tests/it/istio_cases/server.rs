//! The application of each host. It records what it receives, and responds with the number of the
//! record.
//!
//! A connection can begin with a PROXY protocol header, and carries HTTP/1.1, HTTP/2 or other
//! bytes. The query parameters `status`, `delay` (in milliseconds) and `header=NAME:VALUE` change
//! the response. With `only=HOST`, other hosts ignore them.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::response::Builder;
use axum::http::{HeaderMap, HeaderValue, Response};
use federation_kit::netns::Network;
use http_body::Frame;
use http_body_util::StreamBody;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;

use super::case::text;
use super::credentials::{Credentials, token};

/// The response header with the number of the record.
pub const RECORD: &str = "x-record";

const PLAIN_PORTS: [u16; 7] = [80, 8_080, 8_081, 8_082, 8_083, 9_090, 9_091];
const TLS_PORTS: [u16; 2] = [443, 8_443];
/// The server speaks first.
const GREETING_PORT: u16 = 9_092;
const HTTP_AUTHORIZER_PORT: u16 = 8_000;
const GRPC_AUTHORIZER_PORT: u16 = 8_001;

/// The records of all hosts.
pub type Log = Arc<Mutex<Vec<Value>>>;
type Stream = BufReader<Either<BufReader<TcpStream>, TlsStream<BufReader<TcpStream>>>>;

#[derive(Clone)]
pub struct Server {
    host: String,
    log: Log,
    tls: TlsAcceptor,
}

impl Server {
    pub fn new(host: &str, log: &Log, credentials: &Credentials) -> Self {
        Self {
            host: host.to_owned(),
            log: Arc::clone(log),
            tls: Arc::clone(&credentials.server).into(),
        }
    }

    pub fn start(&self, network: &Network) {
        let others = [GREETING_PORT, HTTP_AUTHORIZER_PORT, GRPC_AUTHORIZER_PORT];
        for port in PLAIN_PORTS.into_iter().chain(TLS_PORTS).chain(others) {
            let socket = network.enter(TcpSocket::new_v4).unwrap();
            socket.bind((Ipv4Addr::UNSPECIFIED, port).into()).unwrap();

            let listener = socket.listen(128).unwrap();
            let server = self.clone();
            tokio::spawn(async move {
                while let Ok((stream, peer)) = listener.accept().await {
                    tokio::spawn(server.clone().serve(stream, peer, port));
                }
            });
        }
    }

    async fn serve(self, stream: TcpStream, peer: SocketAddr, port: u16) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let mut seen = json!({
            "pod": self.host, "port": port, "source": peer.ip(), "protocol": "TCP", "tls": TLS_PORTS.contains(&port), "client": false,
            "proxy": null, "sni": null, "method": null, "host": null, "path": null, "headers": null, "body": null,
        });

        let mut stream = BufReader::new(stream);
        if port == GREETING_PORT {
            return self
                .send_line(BufReader::new(Either::Left(stream)), seen)
                .await;
        }

        let proxy = read_proxy_header(&mut stream).await?;
        seen["proxy"] = json!(proxy);

        let mut stream: Stream = BufReader::new(if TLS_PORTS.contains(&port) {
            let stream = self.tls.accept(stream).await?;
            seen["sni"] = json!(stream.get_ref().1.server_name());
            seen["client"] = json!(stream.get_ref().1.peer_certificates().is_some());
            Either::Right(stream)
        } else {
            Either::Left(stream)
        });

        if !contains(stream.fill_buf().await?, b" HTTP/") {
            return self.send_line(stream, seen).await;
        }

        let router = Router::new()
            .fallback(move |request: Request| self.clone().respond(seen.clone(), port, request));
        let server = auto::Builder::new(TokioExecutor::new());

        // Fails if Envoy closes the connection.
        let _ = server
            .serve_connection(TokioIo::new(stream), TowerToHyperService::new(router))
            .await;
        Ok(())
    }

    fn record(&self, seen: Value) -> usize {
        let mut log = self.log.lock().unwrap();
        log.push(seen);
        log.len() - 1
    }

    async fn send_line(&self, mut stream: Stream, seen: Value) -> io::Result<()> {
        let line = format!("{}\n", self.record(seen));
        stream.write_all(line.as_bytes()).await?;
        stream.flush().await?;
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
        Ok(())
    }

    async fn respond(self, mut seen: Value, port: u16, request: Request) -> Response<Body> {
        let (head, body) = request.into_parts();
        let body = axum::body::to_bytes(body, usize::MAX)
            .await
            .unwrap_or_default();

        let headers = header_texts(&head.headers);
        let authority = head.uri.authority().map(ToString::to_string);
        seen["protocol"] = json!(format!("{:?}", head.version));
        seen["method"] = json!(head.method.as_str());
        seen["host"] = json!(headers.get("host").or(authority.as_ref()));
        seen["path"] = json!(head.uri.path_and_query().map(ToString::to_string));
        seen["headers"] = json!(headers);
        seen["body"] = json!(String::from_utf8_lossy(&body));

        let record = self.record(seen.clone());
        if port == HTTP_AUTHORIZER_PORT {
            return authorize(&text(&seen["path"]), &headers);
        }

        if port == GRPC_AUTHORIZER_PORT {
            // A `CheckResponse` with the code OK or PERMISSION_DENIED.
            let code = if contains(&body, b"let-me-in") { 0 } else { 7 };
            return grpc(
                Response::builder(),
                "application/grpc",
                vec![0, 0, 0, 0, 4, 0x0a, 2, 8, code],
            );
        }

        let query = head.uri.query().unwrap_or_default();
        let mut parameters: Vec<(&str, &str)> = query
            .split('&')
            .filter_map(|it| it.split_once('='))
            .collect();

        if parameters
            .iter()
            .any(|(name, value)| *name == "only" && *value != self.host.as_str())
        {
            parameters.clear();
        }

        let delay = parameters
            .iter()
            .find(|(name, _)| *name == "delay")
            .and_then(|(_, value)| value.parse().ok());

        if let Some(millis) = delay {
            let _ =
                tokio::time::timeout(Duration::from_millis(millis), std::future::pending::<()>())
                    .await;
        }

        let mut response = Response::builder().header(RECORD, record);
        for (name, value) in parameters {
            response = match (name, value.split_once(':')) {
                ("status", _) => response.status(value),
                ("header", Some((name, value))) => response.header(name, value),
                _ => response,
            };
        }

        match headers
            .get("content-type")
            .filter(|kind| kind.starts_with("application/grpc"))
        {
            Some(kind) => grpc(response, kind, vec![0; 5]),
            None => response
                .header("content-type", "application/json")
                .body(Body::from(seen.to_string()))
                .unwrap(),
        }
    }
}

/// The line of version 1, or `v2`.
async fn read_proxy_header(stream: &mut BufReader<TcpStream>) -> io::Result<Option<String>> {
    let first = stream.fill_buf().await?.to_vec();
    let (length, header) = if first.starts_with(b"PROXY ") {
        let length = first
            .iter()
            .position(|byte| *byte == b'\n')
            .map_or(first.len(), |end| end + 1);

        (
            length,
            String::from_utf8_lossy(&first[..length])
                .trim_end()
                .to_owned(),
        )
    } else if first.starts_with(b"\r\n\r\n\0\r\nQUIT\n") {
        (
            16 + usize::from(u16::from_be_bytes([first[14], first[15]])),
            "v2".to_owned(),
        )
    } else {
        return Ok(None);
    };

    let mut skipped = vec![0; length];
    stream.read_exact(&mut skipped).await?;
    Ok(Some(header))
}

/// Allows the user `ana`. Like a login proxy, it turns a session cookie into a token. It returns
/// each header as `x-got-NAME`.
fn authorize(path: &str, headers: &BTreeMap<String, String>) -> Response<Body> {
    let mut response = Response::builder().header("x-decided", path);
    for (name, value) in headers {
        response = response.header(format!("x-got-{name}"), value.as_str());
    }

    if headers
        .get("cookie")
        .is_some_and(|cookies| cookies.contains("session=ana"))
    {
        response = response.header(
            "authorization",
            format!("Bearer {}", token(&json!({}), false)),
        );
    } else if headers.get("x-user").is_none_or(|user| user != "ana") {
        return response.status(403).body(Body::from("denied")).unwrap();
    }

    response
        .header("x-login-user", "ana")
        .body(Body::empty())
        .unwrap()
}

/// A successful gRPC response with one frame.
fn grpc(response: Builder, content_type: &str, frame: Vec<u8>) -> Response<Body> {
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", HeaderValue::from_static("0"));

    let frames =
        [Frame::data(Bytes::from(frame)), Frame::trailers(trailers)].map(Ok::<_, Infallible>);
    let body = Body::new(StreamBody::new(futures::stream::iter(frames)));
    response
        .header("content-type", content_type)
        .body(body)
        .unwrap()
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

/// The values of a repeated header are joined with commas.
pub fn header_texts(headers: &HeaderMap) -> BTreeMap<String, String> {
    let mut texts = BTreeMap::new();
    for name in headers.keys() {
        let values: Vec<_> = headers
            .get_all(name)
            .iter()
            .map(|it| String::from_utf8_lossy(it.as_bytes()))
            .collect();
        texts.insert(name.to_string(), values.join(","));
    }

    texts
}
