//! Sends the request of a case from the network of a host.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use super::cluster::CLIENT_MARK;
use anyhow::{Context, Result, bail, ensure};
use axum::body::Bytes;
use axum::http::{self, Uri, Version};
use federation_kit::netns::Network;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::pki_types::ServerName;
use serde_json::{Value, json};
use socket2::SockRef;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

use super::case::{Request, texts};
use super::cluster::Cluster;
use super::credentials::{Credentials, token};
use super::server::{RECORD, header_texts};

type Stream = Either<TcpStream, TlsStream<TcpStream>>;
type HttpRequest = http::Request<Full<Bytes>>;

pub struct Client<'a> {
    /// The path of the request, with the query.
    pub path: String,
    network: &'a Network,
    credentials: &'a Credentials,
    address: SocketAddr,
    prefix: String,
    tls: Option<(TlsConnector, ServerName<'static>)>,
    /// `None` for other protocols.
    http: Option<HttpRequest>,
    /// What it sends for other protocols.
    line: &'static str,
}

#[derive(Default)]
pub struct Answer {
    pub status: u16,
    /// The number of the server's record; `None` if an Envoy responds.
    pub record: Option<usize>,
    /// With the trailers.
    headers: BTreeMap<String, String>,
    body: String,
    certificate: Option<&'static str>,
}

impl Answer {
    /// What the patterns of [`Request::response`] apply to.
    pub fn to_json(&self) -> Value {
        json!({"headers": self.headers, "body": self.body, "certificate": self.certificate})
    }
}

impl<'a> Client<'a> {
    pub fn new(cluster: &'a Cluster, resources: &[Value], request: &Request) -> Result<Self> {
        let network = cluster
            .networks
            .get(request.sender())
            .context("unknown host")?;
        let jwt = request
            .token
            .as_ref()
            .map(|claims| token(claims, request.forged));
        let with_token = |text: &str| text.replace("$TOKEN", jwt.as_deref().unwrap_or_default());
        let url = with_token(&request.url);
        let (scheme, rest) = url.split_once("://").context("the URL has no scheme")?;
        let (authority, path) = rest
            .find('/')
            .map_or((rest, "/"), |slash| rest.split_at(slash));
        let (version, alpn): (Option<Version>, Option<Vec<&str>>) = match scheme {
            "http" => (Some(Version::HTTP_11), None),
            "https" => (Some(Version::HTTP_11), Some(vec!["http/1.1"])),
            "h2c" => (Some(Version::HTTP_2), None),
            "h2" => (Some(Version::HTTP_2), Some(vec!["h2"])),
            "tcp" | "greeting" => (None, None),
            "tls" => (None, Some(Vec::new())),
            _ => bail!("unknown scheme"),
        };
        let default_port = if alpn.is_some() { "443" } else { "80" };
        let (host, port) = authority
            .split_once(':')
            .unwrap_or((authority, default_port));
        let target = request.address.as_deref().unwrap_or(host);
        let (target, port) = target.split_once(':').unwrap_or((target, port));
        let address = cluster
            .topology
            .resolve(resources, request.sender(), target, port.parse()?);

        let mut headers: Vec<(String, String)> = Vec::new();
        for (name, values) in &request.headers {
            headers.extend(
                texts(values)
                    .iter()
                    .map(|value| (name.to_lowercase(), with_token(value))),
            );
        }
        if let Some(jwt) = &jwt
            && !path.contains(jwt.as_str())
            && !headers
                .iter()
                .any(|(_, value)| value.contains(jwt.as_str()))
        {
            headers.push(("authorization".to_owned(), format!("Bearer {jwt}")));
        }
        let host_header = match headers.iter().position(|(name, _)| name == "host") {
            Some(index) => headers.remove(index).1,
            None => authority.to_owned(),
        };
        let mut builder =
            http::Request::builder().method(request.method.as_deref().unwrap_or("GET"));
        builder = if version == Some(Version::HTTP_2) {
            let uri = Uri::builder().scheme(if alpn.is_some() { "https" } else { "http" });
            builder.uri(
                uri.authority(host_header.as_str())
                    .path_and_query(path)
                    .build()?,
            )
        } else {
            builder.uri(path).header("host", host_header.as_str())
        };
        for (name, value) in headers {
            builder = builder.header(name, value);
        }
        let body = Full::new(Bytes::from(request.body.clone()));
        let http = version
            .map(|version| builder.version(version).body(body))
            .transpose()?;

        let mut tls = None;
        if let Some(alpn) = alpn {
            let name = request
                .sni
                .as_deref()
                .filter(|name| !name.is_empty())
                .unwrap_or(host);

            let config = cluster.credentials.client(request, &alpn)?;
            tls = Some((
                TlsConnector::from(Arc::new(config)),
                ServerName::try_from(name.to_owned())?,
            ));
        }
        Ok(Self {
            path: path.to_owned(),
            network,
            credentials: &cluster.credentials,
            address,
            prefix: request.prefix.clone(),
            tls,
            http,
            line: if scheme == "greeting" {
                ""
            } else {
                "\0this line is not HTTP\r\n"
            },
        })
    }

    /// Sends the request on a new connection. Fails if the connection ends without a complete
    /// response.
    pub async fn send(&self) -> Result<Answer> {
        let socket = self.network.enter(TcpSocket::new_v4).unwrap();
        SockRef::from(&socket).set_mark(CLIENT_MARK).unwrap();

        let mut stream = socket.connect(self.address).await?;
        stream.set_nodelay(true)?;
        stream.write_all(self.prefix.as_bytes()).await?;
        let mut certificate = None;
        let stream: Stream = match &self.tls {
            Some((connector, name)) => {
                let stream = connector.connect(name.clone(), stream).await?;
                let chain = stream.get_ref().1.peer_certificates().unwrap();
                certificate = self.credentials.secret_with(&chain[0]);
                Either::Right(stream)
            }
            None => Either::Left(stream),
        };
        let answer = match &self.http {
            Some(request) => send_http(stream, request.clone()).await?,
            None => send_line(stream, self.line).await?,
        };
        Ok(Answer {
            certificate,
            ..answer
        })
    }
}

async fn send_http(stream: Stream, request: HttpRequest) -> Result<Answer> {
    let response = if request.version() == Version::HTTP_2 {
        let (mut sender, connection) =
            http2::handshake::<_, _, Full<Bytes>>(TokioExecutor::new(), TokioIo::new(stream))
                .await?;
        tokio::spawn(connection);
        sender.send_request(request).await?
    } else {
        let (mut sender, connection) =
            http1::handshake::<_, Full<Bytes>>(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        sender.send_request(request).await?
    };

    let (head, body) = response.into_parts();
    let body = body.collect().await?;
    let mut headers = header_texts(&head.headers);
    headers.extend(body.trailers().map(header_texts).unwrap_or_default());

    let record = headers.get(RECORD).and_then(|number| number.parse().ok());
    let body = String::from_utf8_lossy(&body.to_bytes()).into_owned();
    Ok(Answer {
        status: head.status.as_u16(),
        record,
        headers,
        body,
        certificate: None,
    })
}

/// The response is the number of a record, or the status line of an Envoy that expects HTTP.
async fn send_line(mut stream: Stream, line: &str) -> Result<Answer> {
    stream.write_all(line.as_bytes()).await?;
    stream.flush().await?;

    let mut body = String::new();
    ensure!(
        BufReader::new(stream).read_line(&mut body).await? > 0,
        "end of stream"
    );

    let (status, record) = match body.split(' ').nth(1) {
        Some(status) => (status.parse::<u16>()?, None),
        None => (200, Some(body.trim_end().parse::<usize>()?)),
    };

    Ok(Answer {
        status,
        record,
        body,
        ..Answer::default()
    })
}
