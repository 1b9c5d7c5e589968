//! The data model of a clusterset: the replicated catalog of clusters and exports, and pure
//! functions on it.
//!
//! This crate has no I/O, clock, randomness or async runtime. Time and ids are arguments, and
//! results never depend on the order of a hash map, so that all servers compute the same state.
//!
//! | topic | modules |
//! |---|---|
//! | names and addresses | [`ids`], [`trust_domain`], [`spiffe_id`], [`ip_family`], [`vip`] |
//! | clusters and services | [`cluster`], [`named_gateway`], [`connectivity`], [`export`], [`endpoint`], [`endpoint_list`], [`drain`], [`token`], [`declaration`] |
//! | trust | [`bundle`], [`rotation`], [`revocation`], [`relationship`] (SPIFFE Federation) |
//! | replicated state | [`command`] → [`state`] or a [`rejection`]; [`session`], [`audit`], [`backup`] |
//! | without the servers | [`history`], [`operator_state`], [`traffic_override`], [`active_cluster`] |
//! | what one cluster sees | [`item`], [`view`] |
//! | importing services | [`import`] merges exports, [`failover`] chooses exporters by [`failover_inputs`]: [`link`], [`round_trip`], [`recovery`], [`policy`], and by [`capacity`] |
//! | public names for several clusters | [`global_host`] |
//! | limits for several clusters | [`request_counts`] |
//! | service graph | [`edge`] → [`graph`] |
//! | measured traffic | [`traffic`], [`link_traffic`] |
//! | texts for operators | [`reported_status`], [`printable`] |
//! | upgrades | [`release`] |
//! | collections | [`shared_map`], [`sorted_lookup`], [`turns`] |
//! | sample values for tests | [`testing`] |
//!
//! Unit tests are beside each module. `tests/it` checks [`state::invariants`] after random
//! sequences of commands.

pub mod active_cluster;
mod app_protocol;
pub mod audit;
pub mod backup;
pub mod bundle;
pub mod capacity;
pub mod certificate_kind;
pub mod clock_step;
pub mod cluster;
pub mod cluster_grant;
pub mod command;
pub mod connectivity;
pub mod declaration;
pub mod drain;
pub mod edge;
pub mod endpoint;
pub mod endpoint_list;
pub mod export;
pub mod failover;
pub mod failover_inputs;
pub mod global_host;
pub mod graph;
pub mod history;
pub mod ids;
pub mod import;
pub mod intermediate;
pub mod ip_family;
pub mod item;
pub mod lifetime;
pub mod link;
pub mod link_traffic;
pub mod named_gateway;
pub mod operator_state;
pub mod owner;
pub mod policy;
pub mod printable;
pub mod recovery;
pub mod rejection;
pub mod relationship;
pub mod release;
pub mod reported_status;
pub mod request_counts;
pub mod revocation;
pub mod rotation;
pub mod round_trip;
pub mod session;
pub mod shared_map;
pub mod sorted_lookup;
pub mod spelling;
pub mod spiffe_id;
pub mod state;
pub mod testing;
pub mod token;
pub mod traffic;
pub mod traffic_override;
pub mod trust_domain;
pub mod turns;
pub mod user;
pub mod view;
pub mod vip;

pub use active_cluster::ActiveCluster;
pub use app_protocol::AppProtocol;
pub use audit::{Audit, Operator};
pub use backup::Backup;
pub use bundle::{Bundle, CaId};
pub use capacity::Rate;
pub use certificate_kind::CertificateKind;
pub use cluster::{Cluster, Gateway, Lease};
pub use cluster_grant::ClusterGrant;
pub use command::{Batch, Command};
pub use connectivity::{Connectivity, Path};
pub use drain::{Drain, DrainOptions, DrainScope, Traffic};
pub use endpoint::Endpoint;
pub use endpoint_list::{EndpointId, EndpointList, ExportPatch};
pub use export::{Export, ExportKind, ExportScope, MtlsMode, ServicePort};
pub use failover_inputs::FailoverInputs;
pub use global_host::GlobalHost;
pub use history::HistoryPosition;
pub use ids::{
    ClusterId, Generation, Incarnation, InstanceId, Namespace, NetworkId, PortName, Region,
    Revision, ServerId, ServiceId, ServiceName, SessionNumber, StreamId, TimelineId, UnixMillis,
    Zone,
};
pub use import::{Import, ImportPort};
pub use intermediate::Intermediate;
pub use ip_family::IpFamily;
pub use item::{Item, ItemKey};
pub use lifetime::Lifetime;
pub use link::Link;
pub use named_gateway::NamedGateway;
pub use operator_state::{OperatorState, SignedOperatorState};
pub use owner::Owner;
pub use policy::FailoverPolicy;
pub use recovery::Recovery;
pub use rejection::Rejection;
pub use relationship::{EndpointProfile, EndpointUrl, Relationship};
pub use revocation::{Revoked, Serial};
pub use rotation::Rotation;
pub use round_trip::RoundTrip;
pub use session::Session;
pub use shared_map::SharedMap;
pub use spiffe_id::SpiffeId;
pub use state::State;
pub use token::{JoinToken, TokenHash};
pub use trust_domain::TrustDomain;
pub use user::{User, UserRole};
pub use view::{Exporters, FederationView};
pub use vip::{Vip, VipRanges};
