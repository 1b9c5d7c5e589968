//! The port of a service, and its names in TLS and Envoy.

use std::fmt;
use std::num::NonZeroU16;
use std::str::FromStr;

use federation_model::ids::{InvalidServiceId, ServiceId};
use serde::{Deserialize, Serialize};

/// The beginning of the SNI of all mTLS connections to services and pods.
pub const SNI_PREFIX: &str = "outbound_.";

/// The SNI for a port of a host, in Istio's format. An empty subset stands for all endpoints.
pub fn sni(port: u16, subset: &str, host: impl fmt::Display) -> String {
    format!("{SNI_PREFIX}{port}_.{subset}_.{host}")
}

/// A port of a service. Written as `namespace/name:port`, also when serialized, so that it can be a
/// map key in every format.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ServicePortId {
    pub service: ServiceId,
    /// The port number of the Service.
    pub port: NonZeroU16,
}

impl ServicePortId {
    /// The SNI for calls through a gateway, in Istio's format without a subset:
    /// `outbound_.<port>_._.<service>.<namespace>.svc.clusterset.local`.
    pub fn sni(&self) -> String {
        self.subset_sni("")
    }

    /// The same for a subset of the endpoints.
    pub fn subset_sni(&self, subset: &str) -> String {
        sni(self.port.get(), subset, self.service.host())
    }

    /// What precedes and what follows the subset in the SNI.
    pub fn sni_affixes(&self) -> (String, String) {
        let name = self.subset_sni("*");
        let (start, end) = name.split_once('*').unwrap_or((&name, &name));
        (start.to_owned(), end.to_owned())
    }

    /// The name of its Envoy cluster, in Istio's format without a subset:
    /// `outbound|<port>||<host>`.
    pub fn envoy_cluster(&self) -> String {
        format!("outbound|{}||{}", self.port, self.service.host())
    }
}

/// An error in a text that should be `namespace/name:port`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidServicePortId {
    /// The port is missing or not in 1 to 65535.
    #[error("a service's port is written as namespace/name:port, with a port from 1 to 65535")]
    Port,
    /// The service is invalid.
    #[error(transparent)]
    Service(#[from] InvalidServiceId),
}

impl fmt::Display for ServicePortId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.service, self.port)
    }
}

impl FromStr for ServicePortId {
    type Err = InvalidServicePortId;
    fn from_str(text: &str) -> Result<Self, InvalidServicePortId> {
        let (service, port) = text.rsplit_once(':').ok_or(InvalidServicePortId::Port)?;
        let port = port.parse().map_err(|_| InvalidServicePortId::Port)?;
        Ok(Self {
            service: service.parse()?,
            port,
        })
    }
}

impl TryFrom<String> for ServicePortId {
    type Error = InvalidServicePortId;
    fn try_from(text: String) -> Result<Self, InvalidServicePortId> {
        text.parse()
    }
}

impl From<ServicePortId> for String {
    fn from(id: ServicePortId) -> Self {
        id.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_port_id_has_one_text_form() {
        let id: ServicePortId = "demo/echo:80".parse().unwrap();
        assert_eq!(id.to_string(), "demo/echo:80");
        assert_eq!(serde_json::to_string(&id).unwrap(), "\"demo/echo:80\"");
        assert_eq!(
            serde_json::from_str::<ServicePortId>("\"demo/echo:80\"").unwrap(),
            id
        );

        assert_eq!(id.sni(), "outbound_.80_._.echo.demo.svc.clusterset.local");
        assert_eq!(
            id.envoy_cluster(),
            "outbound|80||echo.demo.svc.clusterset.local"
        );

        for wrong in [
            "demo/echo",
            "demo/echo:",
            "demo/echo:0",
            "demo/echo:65536",
            "echo:80",
            "demo/echo:80:80",
        ] {
            assert!(wrong.parse::<ServicePortId>().is_err(), "{wrong}");
        }
    }
}
