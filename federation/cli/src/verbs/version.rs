//! `version`: the version of this binary and of a server.

use serde::Serialize;

use crate::arguments::ConnectionArgs;
use crate::client::Client;
use crate::output::Report;

/// Client and server versions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Version {
    /// Version of this program.
    pub client: &'static str,
    /// Version of the first server that responded.
    pub server: Option<String>,
    /// Why the server version is unknown.
    pub server_unknown: Option<String>,
}

/// Reads the server version. An unreachable server is not a failure.
pub async fn fetch(connection: &ConnectionArgs) -> Version {
    let client_version = env!("CARGO_PKG_VERSION");
    let status = async {
        let client = Client::new(connection)?;
        client.call(client.admin.status()).await
    };
    match status.await {
        Ok(status) => Version { client: client_version, server: Some(status.version), server_unknown: None },
        Err(failure) => {
            Version { client: client_version, server: None, server_unknown: Some(failure.cause().to_owned()) }
        }
    }
}

impl Report for Version {
    fn to_text(&self) -> String {
        let server = match (&self.server, &self.server_unknown) {
            (Some(version), _) => version.clone(),
            (None, Some(cause)) => format!("unknown ({cause})"),
            (None, None) => "unknown".to_owned(),
        };
        format!("Client version: {}\nServer version: {server}\n", self.client)
    }
}
