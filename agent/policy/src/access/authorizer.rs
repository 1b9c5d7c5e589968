//! External services that decide about requests.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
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
    /// The status of a request that is denied because there is no answer. `None`: 403.
    pub status_on_failure: Option<u16>,
    /// How much of a request's body it gets. `None`: nothing.
    pub body: Option<AuthorizerBody>,
    /// Whether a gateway selects the route again, with the headers that the authorizer has set.
    pub clears_route_cache: bool,
}

impl Authorizer {
    /// An authorizer with the defaults of all other fields.
    pub fn new(service: ServicePortId, protocol: AuthorizerProtocol, timeout: Duration) -> Self {
        Self {
            service,
            protocol,
            timeout,
            allows_on_failure: false,
            status_on_failure: None,
            body: None,
            clears_route_cache: false,
        }
    }

    /// Whether Envoy accepts a status for [`Self::status_on_failure`].
    pub fn is_known_status(status: u16) -> bool {
        matches!(status, 200..=208 | 226 | 300..=305 | 307 | 308 | 500..=508 | 510 | 511)
            || matches!(status, 400..=417 | 421..=424 | 426 | 428 | 429 | 431)
    }
}

/// The body of a request for an [`Authorizer`]. The proxy buffers it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AuthorizerBody {
    /// Maximum size.
    pub max_bytes: NonZeroU32,
    /// Whether the authorizer gets the beginning of a larger body. Otherwise the client gets
    /// status 413.
    pub allows_partial: bool,
    /// Whether a gRPC authorizer gets it in `raw_body`, which need not be UTF-8.
    pub is_raw: bool,
}

/// How an [`Authorizer`] is asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AuthorizerProtocol {
    /// Envoy's gRPC service `envoy.service.auth.v3.Authorization`.
    Grpc,
    /// An HTTP request with the method, path and headers of the client's. Status 200 allows it.
    Http(HttpAuthorizer),
}

/// The request to an HTTP authorizer, and what becomes of its response. Names in the lists can
/// begin or end with the wildcard `*`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HttpAuthorizer {
    /// What the path begins with.
    pub path_prefix: String,
    /// Headers of the client's request that it needs. It always gets `Host`, `Authorization` and
    /// the method and path.
    pub request_headers: Vec<String>,
    /// Further headers that it gets, in place of the client's. Values can have Envoy's variables.
    pub added_headers: BTreeMap<String, String>,
    /// Headers of the answer that the workload gets.
    pub forwarded_headers: Vec<String>,
    /// Headers of the answer that an allowed client gets.
    pub response_headers: Vec<String>,
    /// Headers of the answer that a denied client gets.
    pub refusal_headers: Vec<String>,
}
