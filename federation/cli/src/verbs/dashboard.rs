//! `dashboard`: prints a link to the dashboard.

use federation_api::federation::OpenDashboardResponse;
use serde::Serialize;

use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::output::{Report, format_age};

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

/// Requests a link from the first server that responds.
pub async fn open(client: &Client) -> Result<DashboardLink, Failure> {
    let (server, response) = client.call(client.admin.open_dashboard()).await?;
    DashboardLink::new(&server, response)
}

impl DashboardLink {
    /// Creates the link from the response of the server at `address` (`host:port`).
    pub fn new(address: &str, response: OpenDashboardResponse) -> Result<Self, Failure> {
        let server = response.server_id;
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        match (response.https_port, response.loopback_address.as_str()) {
            (Some(port), _) => {
                // Browsers do not send the fragment, so the secret appears in no access log or proxy.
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
                "The link works on the host of server {} only. From another host, run ssh -L 7402:{} HOST and open http://localhost:7402/\n",
                self.server,
                self.url.trim_start_matches("http://").trim_end_matches("/dashboard/"),
            ),
        }
    }
}

impl Report for DashboardLink {
    /// The URL only, so that `xdg-open $(isthmus dashboard)` works.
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
            DashboardLink::new(address, response).map(|link| link.url).map_err(drop)
        };
        let public = response(Some(7403), "127.0.0.1:7402");
        let expected = "https://s2.example:7403/dashboard/#link=s3";
        assert_eq!(url("s2.example:7400", public.clone()), Ok(expected.to_owned()));
        assert_eq!(url("[::1]:7400", public), Ok("https://[::1]:7403/dashboard/#link=s3".to_owned()));
        let local = Ok("http://127.0.0.1:7402/dashboard/".to_owned());
        assert_eq!(url("s2.example:7400", response(None, "127.0.0.1:7402")), local);
        assert_eq!(url("s2.example:7400", response(None, "")), Err(()));
    }
}
