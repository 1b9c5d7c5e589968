//! The output of `drain` and `undrain`.

use std::net::SocketAddr;

use federation_model::{ClusterId, DrainScope};
use serde::Serialize;

use crate::output::{Report, format_share, format_unix_millis};

/// A cluster, a part of it or one of its gateways.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Drained {
    /// Name of the cluster.
    pub cluster: String,
    /// Address of the gateway, if only one is drained.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gateway: Option<SocketAddr>,
    /// The service, if only one is drained.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// The zone, if only one is drained.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
}

/// Traffic after a drain or undrain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DrainStatus {
    /// What is drained.
    #[serde(flatten)]
    pub target: Drained,
    /// Current share of the normal traffic, in percent.
    pub percent: u8,
    /// Revision that contains the request.
    pub revision: u64,
    /// When the traffic begins to return.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_unix_millis: Option<u64>,
    /// The rise of failed calls above which the servers abort the drain, in thousandths.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_error_increase: Option<u32>,
    /// The connections that the east-west gateways still have to the drained endpoints, if the
    /// agent reports them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub open_connections: Option<u32>,
}

impl Drained {
    pub(crate) fn new(
        cluster: &ClusterId,
        scope: &DrainScope,
        gateway: Option<SocketAddr>,
    ) -> Self {
        let (service, zone) = match scope {
            DrainScope::Cluster => (None, None),
            DrainScope::Service(service) => (Some(service.to_string()), None),
            DrainScope::Zone(zone) => (None, Some(zone.to_string())),
        };

        Self {
            cluster: cluster.to_string(),
            gateway,
            service,
            zone,
        }
    }

    /// `gateway ADDRESS`, `service NAME` or `zone NAME`; `None` for the whole cluster.
    pub(crate) fn part(&self) -> Option<String> {
        let gateway = self.gateway.map(|gateway| format!("gateway {gateway}"));
        let service = self
            .service
            .as_ref()
            .map(|service| format!("service {service}"));
        gateway
            .or(service)
            .or_else(|| self.zone.as_ref().map(|zone| format!("zone {zone}")))
    }
}

impl DrainStatus {
    /// The first line of the text, which also shows the progress.
    pub(super) fn summary(&self) -> String {
        let part = self
            .target
            .part()
            .map(|part| format!("{part} of "))
            .unwrap_or_default();

        let state = match (self.percent, self.open_connections) {
            (0, None) => "is drained; open connections may continue".to_owned(),
            (0, Some(0)) => {
                "is drained; its east-west gateways have no open connections".to_owned()
            }
            (0, Some(1)) => "is drained; its east-west gateways have 1 open connection".to_owned(),
            (0, Some(open)) => {
                format!("is drained; its east-west gateways have {open} open connections")
            }
            (100, _) => "receives its normal traffic".to_owned(),
            (percent, _) => format!("receives {percent} % of its normal traffic"),
        };

        format!("{part}cluster {} {state}", self.target.cluster)
    }
}

impl Report for DrainStatus {
    fn to_text(&self) -> String {
        let mut text = format!("{}\n", self.summary());
        if let Some(at) = self.expires_unix_millis {
            text.push_str(&format!(
                "The traffic returns from {}.\n",
                format_unix_millis(at)
            ));
        }

        if let Some(limit) = self.max_error_increase {
            text.push_str(&format!(
                "The servers keep watching, and abort the drain if the failed calls of a service rise by more than {}.\n",
                format_share(limit)
            ));
        }

        text
    }
}
