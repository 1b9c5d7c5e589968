//! `explain SERVICE --pod NAMESPACE/POD --path PATH`: which rule a request follows, and where it
//! goes.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use super::explain_pod::{RouteTarget, target_cells};
use crate::arguments::{KubectlArgs, RequestArgs};
use crate::failure::{Failure, Kind};
use crate::kubectl;
use crate::output::{Table, format_share};

/// A rule for the requests to a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// The document and the rule, for example `VirtualService shop/web, rule 2`.
    pub source: String,
    /// The clients to which it applies.
    pub clients: String,
    /// Which requests it matches.
    pub conditions: String,
    /// What happens to them.
    pub action: String,
}

/// What happens to a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evaluation {
    /// The rule that matches it.
    pub rule: Option<Rule>,
    /// Earlier rules, which do not match it.
    pub skipped: Vec<SkippedRule>,
    /// What happens.
    pub action: String,
    /// Where it goes; empty if the sidecar responds.
    pub destinations: Vec<Destination>,
}

/// A rule that does not match a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkippedRule {
    /// See [`Rule::source`].
    pub source: String,
    /// Why not, as a phrase that follows `source`.
    pub reason: String,
}

/// A service that gets a share of the requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Destination {
    /// The service, with its port and subset if the rule names them.
    pub to: String,
    /// Its share, in thousandths.
    pub share: u32,
    /// The status that clients get if it does not exist.
    pub status: Option<u16>,
    /// Its endpoints.
    pub targets: Vec<RouteTarget>,
}

/// The query of the agent's page for a request of a pod.
pub(super) async fn query(
    cluster: &KubectlArgs,
    pod: &str,
    request: &RequestArgs,
) -> Result<String, Failure> {
    #[derive(Deserialize)]
    struct Pod {
        metadata: Metadata,
    }

    #[derive(Deserialize)]
    struct Metadata {
        #[serde(default)]
        labels: BTreeMap<String, String>,
    }

    let Some((namespace, name)) = pod.split_once('/') else {
        return Err(Failure::new(Kind::Usage, format!("{pod} has no namespace"))
            .hint("use --pod NAMESPACE/POD"));
    };

    let get = [
        "--namespace",
        namespace,
        "get",
        &format!("pod/{name}"),
        "-o",
        "json",
    ];

    let found = kubectl::run(cluster.context.as_deref(), &get).await;
    let found = found.map_err(|failure| match failure.kind() {
        Kind::NotFound => failure.hint(format!("list pods: kubectl get pods -n {namespace}")),
        _ => failure,
    })?;

    let Pod { metadata } = serde_json::from_str(&found).map_err(|error| {
        Failure::new(
            Kind::Refused,
            format!("cannot read the pod from kubectl: {error}"),
        )
    })?;

    let labels = metadata
        .labels
        .iter()
        .map(|(name, value)| ("label", format!("{name}={value}")));

    encode(
        std::iter::once(("namespace", namespace.to_owned())).chain(labels),
        request,
    )
}

/// The query for a request, after the parameters of its client.
pub(super) fn encode(
    client: impl Iterator<Item = (&'static str, String)>,
    request: &RequestArgs,
) -> Result<String, Failure> {
    let RequestArgs {
        method,
        path,
        headers,
    } = request;

    let parameters = client
        .chain(method.iter().map(|method| ("method", method.clone())))
        .chain(path.iter().map(|path| ("path", path.clone())))
        .chain(headers.iter().map(|header| ("header", header.clone())));
    let url = reqwest::Url::parse_with_params("http://agent/", parameters);
    let url = url.map_err(|error| Failure::new(Kind::Usage, error.to_string()))?;
    Ok(url.query().unwrap_or_default().to_owned())
}

/// A request needs a client.
pub(super) fn without_pod() -> Failure {
    Failure::new(
        Kind::Usage,
        "rules depend on the client, and none is given for the request",
    )
    .hint("add the client: --pod NAMESPACE/POD")
}

/// The rules as a table.
pub(super) fn rules_to_text(rules: &[Rule]) -> String {
    if rules.is_empty() {
        return String::new();
    }

    let mut table = Table::new(&["RULE", "CLIENTS", "CONDITIONS", "ACTION"]);
    for Rule {
        source,
        clients,
        conditions,
        action,
    } in rules
    {
        table.row([source, clients, conditions, action].map(Clone::clone));
    }

    format!("The first matching rule applies:\n{}", table.to_text())
}

impl Evaluation {
    /// Human-readable text that ends with a newline.
    pub(super) fn to_text(&self) -> String {
        let mut text = String::new();

        // Writing to a String cannot fail.
        for SkippedRule { source, reason } in &self.skipped {
            let _ = writeln!(text, "no match: {source} {reason}");
        }

        if let Some(Rule {
            source, conditions, ..
        }) = &self.rule
        {
            let _ = writeln!(text, "match:    {source} ({conditions})");
        }

        let _ = writeln!(text, "action:   {}", self.action);
        if self.destinations.is_empty() {
            return text;
        }

        let mut table = Table::new(&[
            "SHARE",
            "DESTINATION",
            "PRIORITY",
            "ADDRESS",
            "CLUSTER",
            "WEIGHT",
            "ACCEPTED IDENTITY",
        ]);

        for Destination {
            to,
            share,
            status,
            targets,
        } in &self.destinations
        {
            let first = [format_share(*share), to.clone()];
            for target in targets {
                table.row(first.iter().cloned().chain(target_cells(target)));
            }

            let problem = match status {
                Some(status) => format!("does not exist: status {status}"),
                None => "no ready endpoint".to_owned(),
            };

            if targets.is_empty() {
                table.row(first.into_iter().chain([String::new(), problem]));
            }
        }

        text + &table.to_text()
    }
}
