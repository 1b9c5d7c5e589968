//! The identities of clients. [`ClientIdentity::includes`] says the same without Envoy.
//!
//! Matchers only compare text: it is faster than a regular expression, and [`super::gate`] can do
//! it too.

use agent_envoy_api::envoy::config::rbac::v3::Principal;
use agent_policy::{ClientIdentity, Glob, MatchEffect};
use federation_model::{SpiffeId, TrustDomain};

use super::certificate::authenticated;
use super::logic::{all_clients, not, one_client};
use crate::common::messages::{contains, exact, prefix, suffix};

const SCHEME: &str = "spiffe://";

/// The clients with an identity. `own` is the trust domain of the cluster.
pub(super) fn identity(
    identity: &ClientIdentity,
    own: &TrustDomain,
    effect: MatchEffect,
) -> Principal {
    // A value without a trust domain grants access only in the local one.
    let domains = prefix(if effect.grants() {
        format!("{SCHEME}{own}/")
    } else {
        SCHEME.to_owned()
    });

    let matchers = match identity {
        ClientIdentity::Principal(glob) => match glob.with_domain(own) {
            (Glob::Exact(name), _) => vec![exact(format!("{SCHEME}{name}"))],
            (Glob::Prefix(start), true) => vec![prefix(format!("{SCHEME}{start}"))],
            (Glob::Prefix(start), false) => vec![prefix(format!("{SCHEME}{start}")), domains],
            (Glob::Suffix(end), _) => vec![suffix(end), domains],
            (Glob::Any, _) => vec![domains],
        },
        ClientIdentity::Namespace(glob) => {
            let path = |start: String| {
                if effect.grants() {
                    prefix(format!("{SCHEME}{own}{start}"))
                } else {
                    contains(start)
                }
            };

            match glob {
                Glob::Exact(name) => vec![path(format!("/ns/{name}/sa/"))],
                Glob::Prefix(start) => vec![path(format!("/ns/{start}"))],
                Glob::Any => vec![path("/ns/".to_owned())],
                Glob::Suffix(end) => vec![path("/ns/".to_owned()), contains(format!("{end}/sa/"))],
            }
        }
        ClientIdentity::Account { namespace, name } => {
            let path = format!("/ns/{namespace}/sa/{name}");
            vec![if effect.grants() {
                exact(format!("{SCHEME}{own}{path}"))
            } else {
                suffix(path)
            }]
        }
    };

    let mut named: Vec<_> = matchers.into_iter().map(authenticated).collect();

    // In the identities of a namespace `sa`, the segment `ns` also precedes `/sa/`.
    if matches!(identity, ClientIdentity::Namespace(Glob::Suffix(end)) if "ns".ends_with(end.as_str()))
    {
        named.push(not(authenticated(contains("/ns/sa/sa/".to_owned()))));
    }

    let named = all_clients(named);
    if effect.grants() {
        return named;
    }

    // The gateway of another cluster can connect for any workload of that cluster.
    one_client(vec![
        named,
        identity
            .trust_domain(own)
            .map_or_else(any_gateway, |domain| gateway(&domain)),
    ])
}

/// The east-west gateways of a trust domain.
pub(crate) fn gateway(domain: &str) -> Principal {
    authenticated(exact(format!("{SCHEME}{domain}{}", SpiffeId::GATEWAY_PATH)))
}

fn any_gateway() -> Principal {
    authenticated(suffix(SpiffeId::GATEWAY_PATH.to_owned()))
}

/// Clients with mTLS.
pub(crate) fn any_identity() -> Principal {
    authenticated(prefix(SCHEME.to_owned()))
}

/// Clients whose connections come from an east-west gateway: all with mTLS, except local workloads.
pub(super) fn behind_gateway(own: &TrustDomain) -> Principal {
    all_clients(vec![
        any_identity(),
        not(authenticated(prefix(format!("{SCHEME}{own}/ns/")))),
    ])
}
