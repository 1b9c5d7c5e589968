//! TCP connections through an HTTP proxy, with `CONNECT`.
//!
//! The tunnel of hyper-util is not used: it hides the proxy's status, and its `NO_PROXY=*` does not
//! cover IP addresses.

mod no_proxy;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::{fmt, io};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::StatusCode;
use percent_encoding::percent_decode_str;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use self::no_proxy::NoProxy;
use crate::grpc::is_host_port;

/// Maximum size of the status line and the headers of all responses to one request, in bytes.
const MAX_RESPONSE_BYTES: u64 = 16 * 1024;

/// An HTTP proxy, and the hosts that bypass it. Cheap to clone. `Debug` and `Display` show only its
/// `host:port`.
#[derive(Clone, PartialEq, Eq)]
pub struct HttpProxy {
    address: Arc<str>,
    /// `user:password` in Base64.
    credentials: Option<Arc<str>>,
    no_proxy: Arc<NoProxy>,
}

/// Why the URL of a proxy is invalid. The messages quote no part of it, because any part can be a
/// misplaced password.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidProxy {
    /// The scheme is not `http`.
    #[error(
        "the proxy URL (HTTPS_PROXY) must start with http://; https:// and SOCKS proxies are not supported"
    )]
    Scheme,
    /// The host or the port is invalid, or a path follows.
    #[error(
        "the proxy URL (HTTPS_PROXY) is invalid; write it as http://HOST:PORT or http://USER:PASSWORD@HOST:PORT"
    )]
    Address,
}

impl HttpProxy {
    /// Reads `HTTPS_PROXY` and `NO_PROXY`, or else their lowercase forms. An empty variable counts
    /// as unset.
    ///
    /// # Errors
    /// If the URL is invalid.
    pub fn from_env() -> Result<Option<Self>, InvalidProxy> {
        Self::from_variables(|name| Some(std::env::var_os(name)?.to_string_lossy().into_owned()))
    }

    fn from_variables(get: impl Fn(&str) -> Option<String>) -> Result<Option<Self>, InvalidProxy> {
        let first = |names: [&str; 2]| {
            names
                .into_iter()
                .filter_map(&get)
                .find(|it| !it.trim().is_empty())
        };

        let no_proxy = first(["NO_PROXY", "no_proxy"]).unwrap_or_default();
        first(["HTTPS_PROXY", "https_proxy"])
            .map(|url| Self::new(&url, &no_proxy))
            .transpose()
    }

    /// `url` is `[http://][USER[:PASSWORD]@]HOST[:PORT][/]`; the default port is 80, and the
    /// credentials are percent-decoded. `no_proxy` lists names (with their subdomains), IP
    /// addresses, CIDR ranges or `*`. A name or an address with `:PORT` matches only that port.
    ///
    /// # Errors
    /// If the URL is invalid. Other entries of `no_proxy` match no host, because other programs
    /// read the same list.
    pub fn new(url: &str, no_proxy: &str) -> Result<Self, InvalidProxy> {
        let url = url.trim();
        let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
        if !scheme.eq_ignore_ascii_case("http") {
            return Err(InvalidProxy::Scheme);
        }

        // A URL parser would take the beginning of a password with an unescaped `/` or `#` for the
        // port.
        let (user_info, address) = rest.rsplit_once('@').unwrap_or(("", rest));
        Ok(Self {
            address: parse_address(address.trim_end_matches('/'))
                .ok_or(InvalidProxy::Address)?
                .into(),
            credentials: (!user_info.is_empty()).then(|| encode_credentials(user_info).into()),
            no_proxy: Arc::new(NoProxy::parse(no_proxy)),
        })
    }

    /// Whether connections to `host`, a name or an IP address without brackets, use the proxy.
    /// Names are not resolved, and loopback addresses are no exception.
    #[must_use]
    pub fn applies_to(&self, host: &str, port: u16) -> bool {
        !self.no_proxy.contains(host, port)
    }

    /// Opens a tunnel to `host`, a name or an IP address without brackets. The proxy resolves the
    /// name. The caller sets the timeout, and must send the first bytes.
    ///
    /// # Errors
    /// If the proxy is unreachable or opens no tunnel. The message names the proxy and the next
    /// step.
    pub async fn connect(&self, host: &str, port: u16) -> io::Result<TcpStream> {
        let target = if host.contains(':') {
            format!("[{host}]:{port}")
        } else {
            format!("{host}:{port}")
        };

        // A line break would add headers to the request.
        if !is_host_port(&target) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("{target:?} is not host:port"),
            ));
        }

        let (stream, status) = self.request(&target).await.map_err(|error| {
            let advice = "check HTTPS_PROXY, and that the proxy is running";
            io::Error::new(
                error.kind(),
                format!("cannot use the HTTP proxy {self}: {error}; {advice}"),
            )
        })?;

        let advice = match status.as_u16() {
            200..300 => return Ok(stream),
            407 if self.credentials.is_some() => {
                "check the user and password in HTTPS_PROXY, and that the proxy accepts Basic authentication"
            }
            407 => "add credentials to HTTPS_PROXY: http://USER:PASSWORD@HOST:PORT",
            500.. => {
                "check that the proxy can resolve and reach this address, or add the host to NO_PROXY"
            }
            _ => "allow CONNECT to this host and port at the proxy, or add the host to NO_PROXY",
        };

        let message =
            format!("the HTTP proxy {self} answered CONNECT {target} with {status}; {advice}");
        Err(io::Error::new(io::ErrorKind::ConnectionRefused, message))
    }

    async fn request(&self, target: &str) -> io::Result<(TcpStream, StatusCode)> {
        let mut request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n");
        if let Some(credentials) = &self.credentials {
            request += &format!("Proxy-Authorization: Basic {credentials}\r\n");
        }

        request += "\r\n";
        let mut stream = TcpStream::connect(&*self.address).await?;
        stream.write_all(request.as_bytes()).await?;
        let status = read_response(&mut stream).await?;
        Ok((stream, status))
    }
}

impl fmt::Display for HttpProxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.address)
    }
}

impl fmt::Debug for HttpProxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("HttpProxy").field(&self.address).finish()
    }
}

/// Returns `host:port`.
fn parse_address(text: &str) -> Option<String> {
    let has_port = text.contains(':') && !text.ends_with(']');
    let address = if has_port {
        text.to_owned()
    } else {
        format!("{text}:80")
    };

    let (host, _) = address.rsplit_once(':')?;
    let is_name = host
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_'));
    let is_valid =
        is_host_port(&address) && (is_name || address.parse::<std::net::SocketAddr>().is_ok());
    is_valid.then_some(address)
}

fn encode_credentials(user_info: &str) -> String {
    let mut bytes: Vec<u8> = percent_decode_str(user_info).collect();
    if !user_info.contains(':') {
        bytes.push(b':');
    }
    BASE64_STANDARD.encode(bytes)
}

/// Returns the final status of `CONNECT`. Interim responses (1xx) are skipped (RFC 9110, section
/// 15.2), and a success is read to the end of its headers. The buffer takes no bytes of the tunnel,
/// because the client sends first.
///
/// # Errors
/// If the response is not HTTP, incomplete or too long.
pub async fn read_response(stream: impl AsyncRead + Unpin) -> io::Result<StatusCode> {
    let invalid = |problem: &'static str| io::Error::new(io::ErrorKind::InvalidData, problem);

    let mut reader = BufReader::new(stream.take(MAX_RESPONSE_BYTES));
    loop {
        let mut line = Vec::new();
        if reader.read_until(b'\n', &mut line).await? == 0 {
            return Err(invalid("it closed the connection without a response"));
        }
        let code = line
            .strip_prefix(b"HTTP/1.")
            .and_then(|rest| rest.split(u8::is_ascii_whitespace).nth(1));
        let status = code.and_then(|code| StatusCode::from_bytes(code).ok());
        let status = status.ok_or_else(|| invalid("its response is not HTTP"))?;

        // No HTTP response follows 101.
        let is_interim = status.is_informational() && status != StatusCode::SWITCHING_PROTOCOLS;
        while (is_interim || status.is_success()) && !matches!(line.as_slice(), b"\r\n" | b"\n") {
            line.clear();
            if reader.read_until(b'\n', &mut line).await? == 0 {
                return Err(invalid("its response is incomplete or too long"));
            }
        }
        if !is_interim {
            return Ok(status);
        }
    }
}
