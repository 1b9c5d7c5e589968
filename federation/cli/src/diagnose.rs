//! Finds the TLS error behind a failed call.
//!
//! In TLS 1.3 the client completes its handshake before the server has checked the client
//! certificate. A client that then writes HTTP/2 may see a broken connection instead of the TLS
//! alert. This handshake only reads, so it always receives the alert.

use std::io::{self, Read};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use federation_model::ids::format_unix_seconds;
use federation_trust::Identity;
use federation_trust::lifetime::unix_seconds;
use federation_trust::peer_error::explain_tls;
use rustls::{AlertDescription, CertificateError, ClientConfig, ClientConnection, StreamOwned};
use rustls_pki_types::ServerName;

use crate::client::certificate;
use crate::failure::{Failure, Kind};

/// Timeout of each step with one server.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Sent as SNI. The servers ignore it.
const SERVER_NAME: &str = "federation.isthmus";

/// Returns the TLS error of the first server that has one. Blocks for a few seconds per server at
/// most.
pub(crate) fn tls_error(servers: &[String], config: &Arc<ClientConfig>) -> Option<rustls::Error> {
    servers.iter().find_map(|server| {
        let error = handshake(server, Arc::clone(config)).err()?;
        error.get_ref()?.downcast_ref::<rustls::Error>().cloned()
    })
}

fn handshake(server: &str, config: Arc<ClientConfig>) -> io::Result<()> {
    let address = server
        .to_socket_addrs()?
        .next()
        .ok_or(io::ErrorKind::NotFound)?;
    let tcp = TcpStream::connect_timeout(&address, TIMEOUT)?;
    tcp.set_read_timeout(Some(TIMEOUT))?;
    tcp.set_write_timeout(Some(TIMEOUT))?;

    let name = ServerName::try_from(SERVER_NAME).map_err(io::Error::other)?;
    let tls = ClientConnection::new(config, name).map_err(io::Error::other)?;

    // A server that accepts the certificate waits for a request, so the read ends with data, a
    // timeout or the alert.
    StreamOwned::new(tls, tcp).read(&mut [0]).map(drop)
}

/// The operator's certificate, as far as failures mention it.
#[derive(Debug, Clone)]
pub(crate) struct OperatorCertificate {
    pub folder: PathBuf,
    /// The certificate.
    pub identity: Identity,
}

/// Explains why no connection to the servers was possible.
pub(crate) fn tls_failure(error: &rustls::Error, own: &OperatorCertificate) -> Failure {
    let date = |time| format_unix_seconds(unix_seconds(time));

    let folder = own.folder.display();
    let issue = certificate::issue_command(&own.folder, &own.identity);
    let renew = format!("if that clock is right, issue a new certificate {issue}");

    let (cause, hint) = match error {
        rustls::Error::AlertReceived(AlertDescription::UnknownCA)
        | rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer) => (
            format!("{folder} belongs to another clusterset than the servers in --servers"),
            "use the folder that `isthmus ca init` or `isthmus ca admin` wrote for this clusterset",
        ),
        rustls::Error::AlertReceived(AlertDescription::CertificateExpired) => (
            format!(
                "the servers rejected the operator's certificate because of its dates: it is valid from {} to {}, and \
                 this machine's clock shows {}",
                date(own.identity.not_before()),
                date(own.identity.not_after()),
                date(SystemTime::now())
            ),
            renew.as_str(),
        ),
        rustls::Error::AlertReceived(alert) => (
            format!("the servers rejected the operator's certificate ({alert:?})"),
            "check its SPIFFE ID: isthmus ca inspect DIR/cert.pem",
        ),
        other => (
            explain_tls(other).unwrap_or_else(|| {
                format!("the address in --servers is not a server of this clusterset ({other})")
            }),
            "check --servers, and the clocks of both machines",
        ),
    };

    Failure::new(Kind::NotAuthorized, cause).hint(hint)
}
