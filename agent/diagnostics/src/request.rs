//! The parameters of the page that describe a request:
//!
//! | parameter | meaning | default |
//! |---|---|---|
//! | `method` | The method | `GET` |
//! | `path` | The path with its query | `/` |
//! | `header` | A header, for example `end-user: jason`. Can be repeated | |
//! | `namespace` | The namespace of the client | |
//! | `label` | A label of the client's pod, for example `app=web`. Can be repeated | |
//! | `pod` | The address or `namespace/name` of the client's pod, instead of its namespace and labels | |

use std::collections::BTreeMap;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_ir::{ClientView, Ir, Workload, Workloads};
use agent_policy::{Client, Hostname, Request};
use federation_model::Namespace;

/// A request and its client.
#[derive(Debug, Default)]
pub(super) struct ClientRequest {
    namespace: Option<Namespace>,
    labels: BTreeMap<String, String>,
    pod: Option<Arc<Workload>>,
    request: Request,
}

impl ClientRequest {
    /// Returns `None` without parameters.
    pub(super) fn parse(
        parameters: &[(String, String)],
        pods: &Workloads,
    ) -> Result<Option<Self>, String> {
        let mut parsed = Self::default();
        parsed.request.method = "GET".to_owned();
        parsed.request.path = "/".to_owned();

        for (name, value) in parameters {
            let invalid = |expected: &str| format!("{name}={value} is invalid: use {expected}");

            match name.as_str() {
                "method" => parsed.request.method.clone_from(value),
                "path" if value.starts_with('/') => parsed.set_path(value),
                "path" => return Err(invalid("a path that starts with /")),
                "header" => {
                    let (name, value) = value
                        .split_once(':')
                        .ok_or_else(|| invalid("NAME: VALUE"))?;
                    parsed.add_header(name.trim(), value.trim());
                }
                "namespace" => {
                    parsed.namespace = Some(
                        value
                            .parse()
                            .map_err(|_| invalid("the name of a namespace"))?,
                    )
                }
                "label" => {
                    let (name, value) =
                        value.split_once('=').ok_or_else(|| invalid("NAME=VALUE"))?;
                    parsed.labels.insert(name.to_owned(), value.to_owned());
                }
                "pod" => {
                    let pod = value
                        .parse()
                        .map_or_else(|_| pods.get(value), |address| pods.peer(address));
                    let pod = pod.ok_or_else(|| {
                        invalid("the address of a pod with a sidecar, or NAMESPACE/POD")
                    })?;
                    parsed.namespace = Some(pod.namespace.clone());
                    parsed.pod = Some(Arc::clone(pod));
                    parsed.labels.clone_from(&pod.labels);
                }
                _ => {
                    return Err(format!(
                        "unknown parameter {name}: use method, path, header, namespace, label or pod"
                    ));
                }
            }
        }

        Ok((!parameters.is_empty()).then_some(parsed))
    }

    /// Envoy uses the first of several query parameters with the same name, and does not decode
    /// them.
    fn set_path(&mut self, text: &str) {
        let (path, query) = text.split_once('?').unwrap_or((text, ""));
        path.clone_into(&mut self.request.path);

        for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
            let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
            self.request
                .query
                .entry(name.to_owned())
                .or_insert_with(|| value.to_owned());
        }
    }

    /// Envoy compares all values of a header at once.
    fn add_header(&mut self, name: &str, value: &str) {
        let values = self.request.headers.entry(name.to_ascii_lowercase());
        values
            .and_modify(|values| *values = format!("{values},{value}"))
            .or_insert_with(|| value.to_owned());
    }

    /// The name in the header `host`, without the port.
    pub(super) fn host(&self) -> Option<Hostname> {
        let host = self.request.headers.get("host")?;
        host.split(':').next()?.to_owned().try_into().ok()
    }

    /// What the proxy of the client sees.
    pub(super) fn view<'a>(&'a self, ir: &'a Ir) -> ClientView<'a> {
        match &self.pod {
            Some(pod) if pod.mode.is_ambient() || pod.labels.as_ref() == &self.labels => {
                ir.for_workload(pod)
            }
            _ => ir.for_client(self.client()),
        }
    }

    pub(super) fn is_of_ambient_pod(&self) -> bool {
        self.pod.as_ref().is_some_and(|pod| pod.mode.is_ambient())
    }

    pub(super) fn client(&self) -> Client<'_> {
        Client {
            namespace: self.namespace.as_ref(),
            labels: &self.labels,
        }
    }

    /// The same request to a port of a host.
    pub(super) fn to(&self, host: &str, port: NonZeroU16) -> Request {
        let mut request = self.request.clone();
        let host = if port.get() == 80 {
            host.to_owned()
        } else {
            format!("{host}:{port}")
        };

        let authority = request
            .headers
            .entry("host".to_owned())
            .or_insert(host)
            .clone();

        Request {
            authority,
            scheme: "http".to_owned(),
            port: port.get(),
            ..request
        }
    }
}
