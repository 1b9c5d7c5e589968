//! The gRPC services for gateways and proxies: gateway control and xDS on a local socket, and
//! gateway control over TLS for gateways in other pods.
//!
//! The file mode of the local socket is the authorization: a process that can open it is trusted as
//! a gateway or proxy of this cluster. Over TLS, every call must carry the token of a gateway's
//! service account; the name that a gateway sends is only a label. The agent never receives the
//! private key of a gateway, and tokens never appear in logs, errors or metrics.
//!
//! Reading order: [`gateways`] (status) and [`probes`] (measured links) → [`service`] (gateway
//! control) → [`nodes`] → `machines` → [`request_limits`] → [`token_review`], [`authorizer`] and
//! [`authorized_service`] (authorization over TLS) → [`tls`] → [`listener`].

pub mod authorized_service;
pub mod authorizer;
mod config_encoder;
pub mod gateways;
pub mod link_traffic;
pub mod listener;
mod local_addresses;
mod machines;
pub mod nodes;
mod peer_records;
pub mod probes;
pub mod request_limits;
mod review_queues;
pub mod service;
pub mod tls;
mod tls_server;
pub mod token_review;
pub(crate) mod token_reviewer;

pub use authorizer::CallRefusal;
pub use gateways::{GatewayStatus, Gateways};
pub use listener::{LocalApi, LocalApiError};
pub use probes::Probes;
pub use request_limits::RequestLimits;
pub use tls::{TlsListenError, TlsListener};
pub use token_review::{ReviewToken, TokenOwner, TokenReviewError};
