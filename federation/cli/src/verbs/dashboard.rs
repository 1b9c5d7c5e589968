//! `dashboard`: prints a link to the dashboard. For a server that `install` or `join` has started,
//! it also forwards a port.

mod browser;
mod forward;
mod proxy;

use federation_api::federation::OpenDashboardResponse;
use rustls::ClientConfig;
use serde::Serialize;

use crate::arguments::{ConnectionArgs, DashboardArgs, Format};
use crate::client::{Client, SERVER_POD, accepts_connections};
use crate::failure::{Failure, Kind, interrupted};
use crate::home::Home;
use crate::kubectl::{Cluster, ForwardedPort};
use crate::output::{Report, format_age, note, print};

/// A link to the dashboard of one server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DashboardLink {
    /// Id of the server.
    pub server: u64,
    /// URL for a browser. Contains a one-time secret unless the dashboard listens on loopback only.
    pub url: String,
    /// Lifetime of the secret in seconds; absent without a secret.
    pub life_seconds: Option<u64>,
}

/// The server that has issued a link.
struct Location {
    /// `host:port` of its API.
    address: String,
    response: OpenDashboardResponse,
    /// Its cluster, if that is saved.
    cluster: Option<Cluster>,
    /// Verifies its certificate.
    tls: ClientConfig,
}

pub(super) async fn run(
    connection: &ConnectionArgs,
    arguments: &DashboardArgs,
    output: Format,
) -> Result<(), Failure> {
    let location = locate(connection).await?;
    if let (Some(_), Some(port)) = (&location.cluster, location.response.https_port)
        && !accepts_connections(&format!("{}:{port}", host(&location.address))).await
    {
        return tokio::select! {
            // Ctrl-C also ends `kubectl`, which must not look like a lost connection.
            biased;
            () = interrupted() => Ok(()),
            result = forward::run(connection, arguments, output, location) => result,
        };
    }

    let link = DashboardLink::new(&location.address, location.response)?;
    note(link.note().trim_end());
    print(&link, output)
}

/// Requests a link from the first server that responds.
async fn locate(connection: &ConnectionArgs) -> Result<Location, Failure> {
    let client = Client::connect(connection).await?;
    let (address, response) = client.call(client.admin.open_dashboard()).await?;

    // With --servers and --identity, the command does not depend on the directory.
    let saved = Home::new(connection).load().unwrap_or_default();

    let cluster = saved
        .servers()
        .into_iter()
        .find(|(member, _)| member.api == address)
        .map(|(_, it)| it.clone());

    Ok(Location {
        address,
        response,
        cluster,
        tls: ClientConfig::clone(&client.tls),
    })
}

impl Location {
    async fn forward(&self) -> Result<ForwardedPort, Failure> {
        let port = self
            .response
            .https_port
            .and_then(|port| u16::try_from(port).ok());
        let Some((cluster, port)) = self.cluster.as_ref().zip(port) else {
            let cause = format!(
                "no port can be forwarded to the dashboard of the server at {}",
                self.address
            );
            return Err(Failure::new(Kind::Unreachable, cause).hint("run the command again"));
        };

        cluster.forward(SERVER_POD, port).await
    }
}

fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

impl DashboardLink {
    /// Creates the link from the response of the server at `address` (`host:port`).
    pub fn new(address: &str, response: OpenDashboardResponse) -> Result<Self, Failure> {
        let server = response.server_id;
        let host = host(address);

        match (response.https_port, response.loopback_address.as_str()) {
            (Some(port), _) => {
                // Browsers do not send the fragment, so the secret appears in no access log or
                // proxy.
                let url = format!("https://{host}:{port}/dashboard/#link={}", response.secret);
                Ok(Self { server, url, life_seconds: Some(response.life_seconds) })
            }
            (None, "") => Err(Failure::new(
                Kind::Refused,
                format!("the dashboard is disabled on server {server}"),
            )
            .hint("set its port in the server's configuration: dashboard = { listen = \"0.0.0.0:7403\" }")),
            (None, loopback) => {
                Ok(Self { server, url: format!("http://{loopback}/dashboard/"), life_seconds: None })
            }
        }
    }

    /// Usage note for standard error.
    pub fn note(&self) -> String {
        match self.life_seconds {
            Some(life) => format!(
                "The link works once, within {}, on server {}. If the clusterset's CA issued its certificate, the browser shows a warning.\n",
                format_age(life.saturating_mul(1_000)),
                self.server
            ),
            None => format!(
                "The link works on the host of server {} only, for root and the user of the server. From another host, run ssh -L 7402:{} HOST as one of them, and open http://localhost:7402/\n",
                self.server,
                self.url
                    .trim_start_matches("http://")
                    .trim_end_matches("/dashboard/"),
            ),
        }
    }
}

impl Report for DashboardLink {
    /// The URL only, so that a script can read it.
    fn to_text(&self) -> String {
        format!("{}\n", self.url)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_uses_the_dialed_host_and_keeps_the_secret_in_the_fragment() {
        let response = |https_port, loopback: &str| OpenDashboardResponse {
            server_id: 2,
            https_port,
            secret: "s3".to_owned(),
            life_seconds: 300,
            loopback_address: loopback.to_owned(),
        };

        let url = |address: &str, response| {
            DashboardLink::new(address, response)
                .map(|link| link.url)
                .map_err(drop)
        };

        let public = response(Some(7403), "127.0.0.1:7402");
        let expected = "https://s2.example:7403/dashboard/#link=s3";
        assert_eq!(
            url("s2.example:7400", public.clone()),
            Ok(expected.to_owned())
        );

        assert_eq!(
            url("[::1]:7400", public),
            Ok("https://[::1]:7403/dashboard/#link=s3".to_owned())
        );

        let local = Ok("http://127.0.0.1:7402/dashboard/".to_owned());
        assert_eq!(
            url("s2.example:7400", response(None, "127.0.0.1:7402")),
            local
        );
        assert_eq!(url("s2.example:7400", response(None, "")), Err(()));
    }
}
