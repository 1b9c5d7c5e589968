//! Decides each use of a Secret, and of a file in the container of a proxy.
//!
//! The namespace of the resource that names it decides, not that of the proxy. Root namespaces are
//! trusted with the keys of others.

use agent_objects::{IstioGateway, Kind, ObjectKey};

use crate::MeshSettings;
use crate::backends::client_tls::Caller;
use crate::ingress::grants::{Grants, Referrer};

/// A resource that names a Secret. `namespace` is its own, and `proxy` is the namespace of the
/// Envoy that gets the key.
#[derive(Debug, Clone, Copy)]
pub(crate) enum SecretUser<'a> {
    /// A Gateway, or a ListenerSet, which names the Gateway that gets the key.
    GatewayApi {
        from: Referrer<'a>,
        grants: Grants<'a>,
    },
    IstioGateway {
        namespace: &'a str,
        proxy: &'a str,
        grants: Grants<'a>,
        settings: &'a MeshSettings,
    },
    DestinationRule {
        namespace: &'a str,
        proxy: &'a str,
        settings: &'a MeshSettings,
    },
}

/// Whether the agent may read a Secret for a resource, and send it to the proxy.
pub(crate) fn may_use_secret(user: SecretUser<'_>, secret: &ObjectKey) -> bool {
    const SECRET: (&str, &str) = ("", "Secret");

    let owner = &*secret.namespace;

    let name = &*secret.name;
    let (namespace, proxy, settings, is_permitted) = match user {
        SecretUser::GatewayApi { from, grants } => return grants.allow(from, SECRET, owner, name),
        SecretUser::IstioGateway {
            namespace,
            proxy,
            grants,
            settings,
        } => {
            let from = Referrer {
                kind: IstioGateway::RESOURCE.kind,
                namespace,
            };
            let is_granted =
                grants.allow_group(IstioGateway::RESOURCE.group, from, SECRET, owner, name);
            (namespace, proxy, settings, is_granted)
        }
        SecretUser::DestinationRule {
            namespace,
            proxy,
            settings,
        } => (namespace, proxy, settings, settings.is_root(namespace)),
    };

    if owner == namespace {
        // A selector or a host can match the proxies of any namespace, whose owners can read the
        // key.
        owner == proxy || settings.is_root(proxy)
    } else {
        owner == proxy
            && (is_permitted
                || settings
                    .semantics
                    .security()
                    .reads_proxy_secrets_without_grant)
    }
}

/// Whether a DestinationRule in `namespace` may make a proxy load files. `proxy` is `None` for the
/// proxies of all namespaces.
///
/// A file can be the key of another team, and Envoy rejects a cluster whose file is missing. In
/// Istio, each client of the rule loads the files. The gateways that the agent runs have none to
/// load.
pub(crate) fn may_use_files(
    namespace: &str,
    proxy: Option<&str>,
    caller: Caller,
    settings: &MeshSettings,
) -> bool {
    proxy == Some(namespace)
        || settings.is_root(namespace)
        || (settings.semantics.destinations().loads_files_for_any_client
            && caller != Caller::ManagedGateway)
}

#[cfg(test)]
mod tests {
    use agent_objects::Table;
    use agent_policy::Semantics;
    use federation_model::testing::parse;

    use super::*;

    #[test]
    fn key_stays_in_its_namespace_unless_the_proxy_is_in_a_root_namespace() {
        let grants = Table::new();

        // The namespaces of the resource, the proxy and the Secret; then a Gateway and a
        // DestinationRule with each semantics.
        for (namespace, proxy, owner, expected) in [
            ("team", "team", "team", [true; 4]),
            ("team", "root", "team", [true; 4]),
            ("team", "shop", "team", [false; 4]),
            ("team", "team", "root", [false; 4]),
            ("team", "root", "shop", [false; 4]),
            ("root", "shop", "root", [false; 4]),
            ("team", "root", "root", [false, false, true, true]),
            ("team", "shop", "shop", [false, false, true, true]),
            ("root", "shop", "shop", [false, true, true, true]),
        ] {
            let secret = ObjectKey {
                namespace: owner.into(),
                name: "tls".into(),
            };

            let allowed = [Semantics::Isthmus, Semantics::Istio].map(|semantics| {
                let settings = &MeshSettings {
                    semantics,
                    root: parse("root"),
                    ..MeshSettings::default()
                };

                let gateway = SecretUser::IstioGateway {
                    namespace,
                    proxy,
                    grants: Grants(&grants),
                    settings,
                };

                let rule = SecretUser::DestinationRule {
                    namespace,
                    proxy,
                    settings,
                };
                [gateway, rule].map(|user| may_use_secret(user, &secret))
            });

            assert_eq!(allowed.concat(), expected, "{namespace} {proxy} {owner}");
        }
    }
}
