//! How a request is forwarded.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Destination, HeaderChanges, PathRewrite, Text};

/// Forwards a request. The default changes nothing, and forwards it to the service that the client
/// called.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forward {
    /// One of them gets the request. Empty: the service that the client called.
    pub to: Vec<WeightedDestination>,
    /// What the client gets for a destination that does not exist; `None`: 503.
    pub missing_status: Option<u16>,
    /// Changes of the request.
    pub request: HeaderChanges,
    /// Changes of the response.
    pub response: HeaderChanges,
    /// The new path.
    pub path: Option<PathRewrite>,
    /// The new host.
    pub host: Option<String>,
    /// Maximum time until the complete response, with retries; `None`: unlimited.
    pub timeout: Option<Duration>,
    /// When a request is sent again; `None`: only if it has certainly not reached a workload.
    pub retries: Option<Retries>,
    /// Faults for tests.
    pub fault: Fault,
    /// Mirror backends. Their responses are ignored.
    pub mirrors: Vec<Mirror>,
    /// What browsers may do on pages of other origins.
    pub cors: Option<Cors>,
}

/// A destination that gets a share of the requests.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WeightedDestination {
    /// Where they go. `None`: the resource must not use this destination, or it is of an
    /// unsupported kind. Requests for it get [`Forward::missing_status`].
    pub to: Option<Destination>,
    /// Its weight. The share is this weight divided by the sum of all.
    pub weight: u32,
    /// Changes of these requests only.
    pub request: HeaderChanges,
    /// Changes of their responses.
    pub response: HeaderChanges,
    /// The new host of these requests. [`Forward::host`] takes precedence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
}

/// A share of all requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Share {
    /// In millionths.
    pub millionths: u32,
}

/// When a request is sent again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retries {
    /// How often, besides the first time.
    pub attempts: u32,
    /// Maximum time of each attempt.
    pub per_try_timeout: Option<Duration>,
    /// Conditions as Envoy names them, such as `connect-failure` or `5xx`. Empty: the default.
    pub on: Vec<String>,
    /// Status codes that cause a retry.
    pub on_status: Vec<u16>,
    /// The pause before the first retry. It doubles each time.
    pub backoff: Option<Duration>,
}

/// Faults for tests of an application.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// Requests that wait.
    pub delay: Option<Delay>,
    /// Requests that fail.
    pub abort: Option<Abort>,
}

/// Requests that wait before they are forwarded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delay {
    /// How many.
    pub share: Share,
    /// How long.
    pub time: Duration,
}

/// Requests that fail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Abort {
    /// How many.
    pub share: Share,
    /// The HTTP status; with gRPC, the code.
    pub status: u32,
    /// Whether it is a gRPC code.
    pub is_grpc: bool,
}

/// A service that receives mirrored requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mirror {
    /// The service.
    pub to: Destination,
    /// How many requests.
    pub share: Share,
}

/// Cross-origin resource sharing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cors {
    /// The allowed origins.
    pub origins: Vec<Text>,
    /// The allowed methods.
    pub methods: Vec<String>,
    /// The request headers that are allowed.
    pub headers: Vec<String>,
    /// The response headers that scripts can read.
    pub expose: Vec<String>,
    /// How long a browser remembers the answer.
    pub max_age: Option<Duration>,
    /// Whether requests may have cookies.
    pub credentials: bool,
    /// Whether the service answers preflight requests of other origins. Otherwise, the proxy does.
    #[serde(default = "forwarded")]
    pub forwards_others: bool,
}

/// Early builds of release 0.1 saved resources without this field, and always forwarded.
fn forwarded() -> bool {
    true
}

impl Share {
    /// All requests.
    pub const ALL: Self = Self {
        millionths: 1_000_000,
    };
}
