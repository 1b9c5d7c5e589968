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
    /// `ISTHMUS_WEBHOOK_LISTEN`: the address of the validating webhook without sidecars.
    pub webhook_listen: Option<String>,
    /// `ISTHMUS_MEMORY_LIMIT`: the memory limit of the container, in bytes.
    pub memory_limit: Option<usize>,
    /// `ISTHMUS_MAX_PROXIES`: see [`super::Limits::proxies`].
    pub max_proxies: Option<String>,
    /// `ISTHMUS_IMPORT_BYTES`: see [`super::Limits::import_bytes`].
    pub import_bytes: Option<String>,
    /// `ISTHMUS_STATE_MEGABYTES`: see [`super::Limits::state_parts`].
    pub state_megabytes: Option<String>,
    /// `ISTHMUS_SEPARATE_NAME_SERVER`: see [`super::Config::has_separate_name_server`].
    pub has_separate_name_server: bool,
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
            memory_limit: federation_kit::memory_limit::from_environment(),
            max_proxies: read("ISTHMUS_MAX_PROXIES"),
            import_bytes: read("ISTHMUS_IMPORT_BYTES"),
            state_megabytes: read("ISTHMUS_STATE_MEGABYTES"),
            has_separate_name_server: read("ISTHMUS_SEPARATE_NAME_SERVER").is_some(),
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
