//! Routing rules in one neutral form. The resources of Istio and of the Gateway API are translated
//! into it (`agent-objects`), and Envoy's configuration is built from it (`agent-xds`).
//!
//! Reading order: [`Destination`] → [`Text`] → [`HttpMatch`] → [`Action`] → [`HttpRule`] →
//! [`HttpRoutes`], which is what one resource says → [`PortRoutes`], which combines the resources
//! for a service → [`Routing`]. [`DestinationRule`] says how clients use a service,
//! [`DestinationRules`] finds the one for a client, [`ServiceEntry`] declares external services,
//! [`Sidecar`] says what a sidecar may connect to, and [`Ingress`] what an ingress gateway accepts.
//! [`SecurityPolicies`] define authorization for a workload, and [`telemetry`] what its proxy
//! reports.

mod access;
mod action;
mod alias;
mod behavior;
mod client_tls;
mod cluster_domain;
mod connection_pool;
mod describe;
mod destination;
mod destination_rule;
pub mod envoy_filter;
mod forward;
pub mod health_check;
mod hostname;
mod ingress;
mod locality;
mod matching;
mod port_routes;
mod root;
mod routes;
mod routing;
mod rule_lookup;
mod semantics;
mod service_entry;
mod sidecar;
mod source;
mod tcp;
pub mod telemetry;
mod text;

pub use access::{
    AMBIGUOUS_PATH, AddressSet, Attachment, Attribute, Authorization, AuthorizationPolicy,
    AuthorizationRule, Authorizer, AuthorizerBody, AuthorizerProtocol, ByNamespace, Call,
    ClaimHeader, ClientIdentity, Condition, Connection, ConnectionChecks, Decision,
    EffectivePolicies, EnforcementPoint, ExportScopes, GatewayTarget, Glob, HttpAuthorizer,
    HttpSettings, IpRange, LimitScope, MatchEffect, NamedRule, NamespaceTargets, PathNormalization,
    PolicyAction, PolicyKey, PolicySet, PolicyStage, PolicyTarget, PortMap, RateLimitPolicy,
    RequestAuthentication, RequestLimit, RoutedPort, RuleSet, SecurityPolicies, SelectedPolicies,
    Selection, Selective, Sent, TargetService, TokenHeader, TokenIssuer, TokenKeys,
    TrustDomainAliases, Truth, USE_WAYPOINT, Verdict, any_reading, gateway_labels, glob_regex,
    is_complete, path_condition, ranges_where, selects_gateways,
};
pub use action::{Action, HeaderChanges, PathRewrite, Redirect, RedirectPort};
pub use alias::AliasRoutes;
pub use behavior::{
    DestinationBehavior, GatewayBehavior, RouteBehavior, SecurityBehavior, UpstreamBehavior,
};
pub use client_tls::{ServerTls, TlsFiles, TlsMode};
pub use cluster_domain::{ClusterDomain, DEFAULT_CLUSTER_DOMAIN};
pub use connection_pool::{
    ConnectionLimits, Http2Pings, HttpVersion, Keepalive, ProxyProtocolVersion, RetryBudget,
    TcpTimeouts,
};
pub use destination::{Destination, Domain, ServiceRef, external_host};
pub use destination_rule::{
    Balancing, DestinationRule, HashKey, OutlierDetection, RuleHost, Subset, TrafficPolicy,
    WarmUpCurve,
};
pub use forward::{
    Abort, Cors, Delay, Fault, Forward, Mirror, Retries, Share, WeightedDestination,
};
pub use hostname::{Hostname, InvalidHostname};
pub use ingress::{
    BackendTls, Certificate, ClientCertificateMode, ClientCertificates, Decrypted,
    ENVOY_ADMIN_PORT, ENVOY_PORTS, GatewayTopology, HttpHosts, Ingress, SubjectName, Targets,
    TcpPort, TlsHost, TlsOptions, TlsVersion,
};
pub use locality::{Locality, LocalityLb, LocalityPattern, TopologyLabel, TopologyMatch};
pub use matching::{HttpMatch, Request, ValueMatch, claim_path, matches_labels};
pub use port_routes::{Client, PortRoute, PortRoutes, RouteKind, ServiceRoutes};
pub use root::RootNamespaces;
pub use routes::{Clients, HttpRoutes, HttpRule, Order, Parent, Precedence};
pub use routing::Routing;
pub use rule_lookup::{ClientClass, DestinationRules, RuleEntry};
pub use semantics::{ISTIO_ROOT, Semantics};
pub use service_entry::{EntryPort, ExternalHost, Resolution, ServiceEntry, WorkloadEntry};
pub use sidecar::{EgressHost, EgressNamespace, IngressListener, Sidecar, Sidecars};
pub use source::Source;
pub use tcp::{ClientMatch, StreamRule, TcpRule};
pub use text::{Path, Pattern, PatternError, Text};
