//! Environment variables that a pod receives from the downward API and from the chart.

use std::net::IpAddr;

use federation_model::IpFamily;

/// The variables, not parsed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Environment {
    /// `POD_IPS`: `status.podIPs`, separated by commas, the primary address first.
    pub pod_ips: Option<String>,
    /// `POD_NAMESPACE`: `metadata.namespace`.
    pub pod_namespace: Option<String>,
    /// `POD_NAME`: `metadata.name`.
    pub pod_name: Option<String>,
    /// `ISTHMUS_WEBHOOK_LISTEN`: the address of the validating webhook without sidecars. It is no
    /// key of the file, because pods of release 0.3 read the new file during an upgrade.
    pub webhook_listen: Option<String>,
}

/// `POD_IPS` contains an invalid address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not an IP address; set POD_IPS from status.podIPs")]
pub struct InvalidPodIps(String);

impl Environment {
    /// Reads the variables of this process. Empty variables are ignored.
    pub fn from_process() -> Self {
        let read = |name| {
            std::env::var(name)
                .ok()
                .filter(|value| !value.trim().is_empty())
        };

        Self {
            pod_ips: read("POD_IPS"),
            pod_namespace: read("POD_NAMESPACE"),
            pod_name: read("POD_NAME"),
            webhook_listen: read("ISTHMUS_WEBHOOK_LISTEN"),
        }
    }

    /// The IP families of the pod, the primary one first; empty if `POD_IPS` is not set.
    ///
    /// # Errors
    /// If `POD_IPS` contains an invalid address.
    pub fn families(&self) -> Result<Vec<IpFamily>, InvalidPodIps> {
        let mut families = Vec::new();
        for text in self
            .pod_ips
            .iter()
            .flat_map(|ips| ips.split(','))
            .map(str::trim)
        {
            let address: IpAddr = text.parse().map_err(|_| InvalidPodIps(text.to_owned()))?;
            let family = IpFamily::of(address);
            if !families.contains(&family) {
                families.push(family);
            }
        }

        Ok(families)
    }
}
