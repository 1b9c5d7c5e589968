//! External services that decide about requests.

use std::time::Duration;

use agent_data_plane::ServicePortId;

/// A service that sidecars ask whether they may forward a request (Envoy's external authorization).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Authorizer {
    /// The Service and its port.
    pub service: ServicePortId,
    /// How it is asked.
    pub protocol: AuthorizerProtocol,
    /// How long a request waits for the answer.
    pub timeout: Duration,
    /// Whether requests are allowed if there is no answer.
    pub allows_on_failure: bool,
}

/// How an [`Authorizer`] is asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AuthorizerProtocol {
    /// Envoy's gRPC service `envoy.service.auth.v3.Authorization`.
    Grpc,
    /// An HTTP request with the method, path and headers of the client's. Status 200 allows it.
    Http {
        /// What the path begins with.
        path_prefix: String,
        /// Headers of the client's request that it needs. It always gets `Host`, `Authorization` and the method and path.
        request_headers: Vec<String>,
        /// Headers of the answer that the workload gets.
        forwarded_headers: Vec<String>,
        /// Headers of the answer that a denied client gets.
        refusal_headers: Vec<String>,
    },
}
