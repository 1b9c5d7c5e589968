//! Trust domains that AuthorizationPolicies treat as the local one.

use std::collections::BTreeSet;
use std::sync::Arc;

use federation_model::TrustDomain;
use serde::Deserialize;

use super::{Attribute, AuthorizationPolicy, AuthorizationRule, ByNamespace, ClientIdentity, Glob};

/// A workload of one of these trust domains equals the local one with its namespace and service
/// account.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub struct TrustDomainAliases(pub BTreeSet<TrustDomain>);

impl TrustDomainAliases {
    /// Adds the equal clients to each condition, also to negated ones. `own` is the local trust
    /// domain.
    pub fn expand(&self, policies: &mut ByNamespace<AuthorizationPolicy>, own: &TrustDomain) {
        if self.0.is_empty() {
            return;
        }

        let policies = policies.values_mut().flat_map(|named| named.values_mut());
        for AuthorizationRule { from, when, .. } in
            policies.flat_map(|policy| &mut Arc::make_mut(policy).rules)
        {
            for condition in from.iter_mut().flatten().chain(when) {
                let Attribute::Identity(clients) = &mut condition.attribute else {
                    continue;
                };

                let paths: Vec<_> = clients
                    .iter()
                    .filter_map(|client| self.workload_path(client, own))
                    .collect();

                for domain in self.0.iter().filter(|alias| *alias != own).chain([own]) {
                    let equal = paths
                        .iter()
                        .map(|(glob, path)| glob(format!("{domain}/ns/{path}")));
                    clients.extend(equal.map(ClientIdentity::Principal));
                }
            }
        }
    }

    /// What follows `/ns/` in the identities of the clients. So no alias includes an east-west
    /// gateway, whose clients have no identity.
    fn workload_path(
        &self,
        client: &ClientIdentity,
        own: &TrustDomain,
    ) -> Option<(GlobKind, String)> {
        let in_equal_domain = |text: &str| {
            let (domain, path) = text.split_once('/')?;
            let path = path
                .strip_prefix("ns/")
                .or_else(|| path.is_empty().then_some(""))?;

            if self
                .0
                .iter()
                .chain([own])
                .any(|equal| equal.as_str() == domain)
            {
                Some(path.to_owned())
            } else {
                None
            }
        };

        Some(match client {
            ClientIdentity::Principal(glob) => match glob.with_domain(own).0 {
                Glob::Exact(text) => (Glob::Exact, in_equal_domain(&text)?),
                Glob::Prefix(text) => (Glob::Prefix, in_equal_domain(&text)?),
                Glob::Suffix(text) => (Glob::Exact, text.strip_prefix("/ns/")?.to_owned()),
                Glob::Any => (Glob::Prefix, String::new()),
            },
            ClientIdentity::Namespace(Glob::Exact(name)) => (Glob::Prefix, format!("{name}/")),
            ClientIdentity::Namespace(Glob::Prefix(start)) => (Glob::Prefix, start.clone()),
            ClientIdentity::Namespace(Glob::Any) => (Glob::Prefix, String::new()),
            ClientIdentity::Namespace(Glob::Suffix(_)) => return None,
            ClientIdentity::Account { namespace, name } => {
                (Glob::Exact, format!("{namespace}/sa/{name}"))
            }
        })
    }
}

type GlobKind = fn(String) -> Glob;
