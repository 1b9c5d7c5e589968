//! Installs the agents and east-west gateways of a cluster, and waits until other clusters know how
//! to reach them.

use federation_client::TokenOptions;
use federation_model::{Traffic, TrustDomain};
use serde_json::{Value, json};

use super::checks::warn;
use super::helm::with_defaults;
use super::rollout::{self, Until};
use super::target::TargetCluster;
use super::{AGENT, GATEWAY, inbound, problem};
use crate::arguments::ConnectionArgs;
use crate::client::Client;
use crate::failure::Failure;
use crate::json::{merged, without};
use crate::kubectl::Cluster;
use crate::kubernetes::{ConfigMap, Secret};
use crate::values::Values;
use crate::verbs::drain::{self, Request};
use crate::verbs::trust::assign::assign;

/// On a namespace that the CLI has created for the DaemonSets. Its value is the system namespace.
pub(super) const NODE_NAMESPACE_LABEL: &str = "isthmus.dev/node-namespace-of";
/// The token is used at once, but the image may take long to pull.
const TOKEN_SECONDS: u64 = 3_600;

/// The Secret in which the agent keeps its identity, if an agent has run in this cluster.
pub(crate) async fn identity(target: &TargetCluster<'_>) -> Result<Option<Secret>, Failure> {
    target.cluster.find("secret", AGENT).await
}

pub(crate) async fn install(
    target: &TargetCluster<'_>,
    connection: &ConnectionArgs,
    values: &Value,
) -> Result<(), Failure> {
    let TargetCluster {
        helm,
        cluster,
        name,
        progress,
        ..
    } = target;

    let all = with_defaults(values)?;
    let has_joined = identity(target)
        .await?
        .is_some_and(|secret| !secret.file("membership.json").is_empty());
    let read_catalog = async || Client::connect(connection).await?.catalog(None).await;
    let view = progress.retry(read_catalog).await?.view;
    inbound::unusable_relays(name, &all, &view)
        .iter()
        .for_each(warn);

    let registered = view.clusters.get(name).map(|cluster| &cluster.trust_domain);
    let default = format!("{name}.{}", all.clusterset);
    let domain = domain_to_assign(
        &all,
        &target.given,
        registered.map_or(&default, TrustDomain::as_str),
    )?;

    let create_token = async || {
        let client = Client::connect(connection).await?;

        // An agent that is a member redeems no token.
        if has_joined && let Some(domain) = &domain {
            assign(&client, name, domain).await?;
        }

        if has_joined && registered.is_some() {
            return Ok(None);
        }

        let options = TokenOptions {
            ttl_seconds: TOKEN_SECONDS,
            trust_domain: domain.clone(),
            replace: false,
        };

        let created = client.admin.create_token_with(name, &options);
        Ok(Some(client.call(created).await?.token))
    };

    if let Some(token) = progress.retry(create_token).await? {
        cluster
            .apply_secret(&all.agent.join.secret, json!({"token": token}))
            .await?;
    }

    if target.starts_drained && registered.is_none() {
        // As the last resort, it still serves the requests that test the installation.
        let request = Request {
            is_fence: false,
            force: true,
            ..Request::new(name.clone(), Traffic::NONE, 0)
        };
        progress
            .retry(async || drain::start(&Client::connect(connection).await?, &request).await)
            .await?;
    }

    progress.step(format_args!(
        "installing the agents and east-west gateways in {name}"
    ));
    create_node_namespace(cluster, &all).await?;
    helm.apply(cluster, &target.agent, values).await?;
    rollout::wait(cluster, AGENT, Until::Ready, progress).await?;

    if all.gateway.enabled {
        rollout::wait(cluster, GATEWAY, Until::Ready, progress).await?;
        inbound::establish(target, connection, values).await?;
    }

    rollout::wait_for_node_proxies(cluster, &all, progress).await?;
    target
        .home
        .update(|saved| saved.clusters.entry(name.clone()).or_default().is_installed = true)
        .await
}

/// Creates the namespace of the DaemonSets, if the chart `values` have one, with the pull secrets.
/// An existing namespace keeps its pod security level.
pub(crate) async fn create_node_namespace(
    cluster: &Cluster,
    values: &Values,
) -> Result<(), Failure> {
    let name = values.node_namespace.as_str();
    if !values.has_node_proxies()
        || name == "kube-system"
        || !cluster.get(&["namespace", name]).await?.is_empty()
    {
        return Ok(());
    }

    let metadata = json!({"name": name, "labels": {"pod-security.kubernetes.io/enforce": "privileged", NODE_NAMESPACE_LABEL: cluster.namespace}});
    let mut objects = vec![json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})];

    for secret in &values.image.pull_secrets {
        let metadata = json!({"metadata": {"name": secret, "labels": {"app.kubernetes.io/part-of": "isthmus"}}});
        let found = cluster.get(&["secret", secret]).await?;
        objects.extend(
            found
                .iter()
                .map(|secret| merged([&without(secret, &["metadata"]), &metadata])),
        );
    }

    cluster.in_namespace(name).create(&objects).await.map(drop)
}

/// The trust domain in `values`, if the servers accept only `allowed` so far. The operator must
/// have `given` it: the other values can come from the cluster's Helm release, which the cluster's
/// own administrators control.
fn domain_to_assign(
    values: &Values,
    given: &Values,
    allowed: &str,
) -> Result<Option<TrustDomain>, Failure> {
    let domain = values.trust_domain.as_str();
    if domain.is_empty() || domain == allowed {
        return Ok(None);
    }

    if given.trust_domain != domain {
        return Err(problem(
            format!(
                "the Helm release has the trust domain {domain}, and the federation servers expect {allowed}"
            ),
            format!("choose one: --set trustDomain={domain} or --set trustDomain={allowed}"),
        ));
    }

    let invalid = |error| {
        problem(
            format!("invalid trust domain: {error}"),
            "choose one with --set trustDomain=NAME",
        )
    };
    domain.parse().map(Some).map_err(invalid)
}

/// A value in the ConfigMap of the agent, without quotes. The chart writes one key on each line.
pub(crate) fn setting<'a>(config_map: &'a ConfigMap, key: &str) -> Option<&'a str> {
    let mut lines = config_map.file("agent.toml").lines();
    lines.find_map(|line| {
        Some(
            line.strip_prefix(key)?
                .strip_prefix(" = ")?
                .trim_matches('"'),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::typed;

    #[test]
    fn only_a_trust_domain_that_the_operator_gives_is_assigned() {
        let decide = |in_values: &str, given: &str| {
            let [values, given] =
                [in_values, given].map(|domain| typed::<Values>(&json!({"trustDomain": domain})));
            domain_to_assign(&values, &given, "west.lab")
                .ok()
                .map(|domain| domain.map(String::from))
        };

        assert_eq!(decide("", ""), Some(None));
        assert_eq!(decide("west.lab", ""), Some(None));
        assert_eq!(
            decide("corp.example", "corp.example"),
            Some(Some("corp.example".to_owned()))
        );
        assert_eq!(decide("corp.example", ""), None);
    }
}
