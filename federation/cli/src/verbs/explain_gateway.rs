//! `explain HOST --gateway NAMESPACE/NAME`: what a Gateway does with a request from outside of the
//! mesh.

use std::fmt::Write as _;

use agent_translate::routing::service_entries::host_name;
use federation_model::ServiceId;
use serde::Serialize;

use super::explain_pod::ServicePortRoute;
use super::{explain_request, proxy};
use crate::arguments::{KubectlArgs, RequestArgs};
use crate::failure::{Failure, Kind};
use crate::kubectl::Agent;
use crate::output::Report;

/// What a Gateway does with a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct GatewayExplanation {
    /// `namespace/name`.
    pub gateway: String,
    /// The host that the client requests.
    pub host: String,
    /// The ports of the Gateway.
    pub ports: Vec<ServicePortRoute>,
}

/// Asks the agent of the cluster.
pub async fn fetch(
    cluster: &KubectlArgs,
    host: &ServiceId,
    gateway: &str,
    request: &RequestArgs,
) -> Result<GatewayExplanation, Failure> {
    let host = host_name(host);
    let query =
        explain_request::encode([("header", format!("host: {host}"))].into_iter(), request)?;
    let page = Agent::new(cluster)
        .page(&format!("gateways/{gateway}?{query}"))
        .await;

    let page = page.map_err(|failure| match failure.kind() {
        Kind::NotFound => {
            let cause = format!("the agent of the cluster knows no Gateway {gateway}");
            Failure::new(Kind::NotFound, cause).hint("list them: kubectl get gateways -A")
        }
        _ => failure,
    })?;

    let ports = serde_json::from_str(&page).map_err(|error| proxy::other_version(&error))?;
    Ok(GatewayExplanation {
        gateway: gateway.to_owned(),
        host,
        ports,
    })
}

impl Report for GatewayExplanation {
    fn to_text(&self) -> String {
        let Self {
            gateway,
            host,
            ports,
        } = self;

        let mut text = format!("Requests for {host} to the Gateway {gateway}:\n");
        for ServicePortRoute {
            port,
            protocol,
            request,
            ..
        } in ports
        {
            let result = request
                .as_ref()
                .map(explain_request::Evaluation::to_text)
                .unwrap_or_default();
            // Writing to a String cannot fail.
            let _ = write!(text, "\nport {port}, {protocol}\n{result}");
        }

        if ports.is_empty() {
            text.push_str(
                "\nIt accepts no connections. Its status says why: kubectl get gateways -A -o yaml\n",
            );
        }

        text
    }
}
