//! Istio's `HTTPRoute`: one rule of a VirtualService.

use agent_policy::{Action, ClusterDomain, Forward, HttpMatch, HttpRule, Mirror, Redirect, Share};
use federation_model::Namespace;
use serde::Deserialize;

use super::cors::CorsPolicy;
use super::fault::FaultRule;
use super::forward::{IstioDestination, MirrorPolicy, Targets};
use super::headers::Headers;
use super::http_match::Match;
use super::places::Matches;
use super::redirect::{RedirectRule, Rewrite};
use super::retries::RetryRule;
use super::values::{Percent, Percentage, Status, Time};
use crate::list::{List, convert_each};
use crate::{FieldPath, Finding, ObjectKey};

/// Maximum number of matches of one rule.
const MAX_MATCHES: usize = 100;
/// Largest body of a response of the proxy, in bytes.
const MAX_BODY: usize = 64 * 1024;

/// A rule for HTTP requests.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct HttpRoute {
    name: Option<String>,
    #[serde(rename = "match")]
    matches: List<Match, MAX_MATCHES>,
    route: Targets,
    redirect: Option<RedirectRule>,
    direct_response: Option<DirectResponse>,
    delegate: Option<Delegate>,
    rewrite: Option<Rewrite>,
    timeout: Option<Time>,
    retries: Option<RetryRule>,
    fault: Option<FaultRule>,
    mirror: Option<IstioDestination>,
    mirrors: List<MirrorPolicy, MAX_MATCHES>,
    /// Deprecated.
    #[serde(alias = "mirror_percent")]
    mirror_percent: Option<Percent>,
    mirror_percentage: Option<Percentage>,
    cors_policy: Option<CorsPolicy>,
    headers: Option<Headers>,
}

/// Another VirtualService, whose rules apply.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Delegate {
    name: String,
    #[serde(default)]
    namespace: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DirectResponse {
    status: Status,
    #[serde(default)]
    body: Body,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Body {
    string: BodyText,
}

#[derive(Default, Deserialize)]
#[serde(try_from = "String")]
struct BodyText(String);

impl TryFrom<String> for BodyText {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        if text.len() > MAX_BODY {
            Err(format!("has more than {MAX_BODY} bytes"))
        } else {
            Ok(Self(text))
        }
    }
}

impl HttpRoute {
    /// The VirtualService that has the rules for these requests.
    pub(super) fn delegate(&self, own: &Namespace) -> Option<ObjectKey> {
        let Delegate { name, namespace } = self.delegate.as_ref()?;
        let namespace = if namespace.is_empty() {
            own.as_str()
        } else {
            namespace
        };

        Some(ObjectKey {
            namespace: namespace.into(),
            name: name.as_str().into(),
        })
    }

    /// The conditions, and the rule without them, in a resource of this namespace. With a delegate,
    /// it forwards requests to no destination.
    ///
    /// # Errors
    /// With a field below that of the rule.
    pub(super) fn into_rule(
        mut self,
        namespace: &Namespace,
        cluster_domain: &ClusterDomain,
    ) -> Result<(Matches<HttpMatch>, HttpRule), Finding> {
        let error = |field, message: &str| Err(Finding::new(FieldPath::of(&[field]), message));
        let is_forwarded = !self.route.is_empty();
        let actions = (
            is_forwarded,
            self.delegate.is_some(),
            self.redirect.take(),
            self.direct_response.take(),
        );

        let headers = self
            .headers
            .as_ref()
            .map(|headers| headers.response.0.clone())
            .unwrap_or_default();

        let action = match actions {
            (true, false, None, None) | (false, true, None, None) => None,
            (false, false, Some(RedirectRule(redirect)), None) => {
                Some(Action::Redirect(Redirect {
                    headers,
                    ..redirect
                }))
            }
            (false, false, None, Some(DirectResponse { status, body })) => Some(Action::Respond {
                status: status.0,
                body: body.string.0,
                headers,
            }),
            _ => {
                let message =
                    "requires exactly one of route, redirect, directResponse and delegate";
                return Err(Finding::new(FieldPath::default(), message));
            }
        };

        if let (Some(_), Some(field)) = (&action, self.field_of_forwarding()) {
            return error(field, "is supported only together with route");
        }

        let name = self.name.take().filter(|name| !name.is_empty());
        let matches = std::mem::take(&mut self.matches).0.into_iter();
        let matches = Matches::new(matches.map(|one| (one.gateways, one.conditions)), namespace);
        let action = match action {
            Some(action) => action,
            None => Action::Forward(Box::new(self.into_forward(namespace, cluster_domain)?)),
        };

        Ok((
            matches,
            HttpRule {
                name,
                matches: Vec::new(),
                action,
            },
        ))
    }

    /// The first field that is set and requires forwarding. Mirrors and `corsPolicy` are valid
    /// without it, but have no effect: Envoy's CORS filter skips redirects and direct responses,
    /// also in Istio.
    fn field_of_forwarding(&self) -> Option<&'static str> {
        let fields = [
            ("rewrite", self.rewrite.is_some()),
            ("fault", self.fault.is_some()),
        ];
        fields
            .into_iter()
            .find_map(|(field, is_set)| is_set.then_some(field))
    }

    fn into_forward(
        self,
        namespace: &Namespace,
        cluster_domain: &ClusterDomain,
    ) -> Result<Forward, Finding> {
        let rewrite = self.rewrite.unwrap_or_default();
        let headers = self.headers.unwrap_or_default();
        let host = rewrite.host.or(headers.request.host);

        let mut to = self.route.into_destinations(namespace, cluster_domain)?;
        if host.is_some() {
            to.iter_mut().for_each(|to| to.host = None);
        }

        let share = self
            .mirror_percentage
            .map(Share::from)
            .or_else(|| self.mirror_percent.map(Share::from));
        let mirror = match self.mirror {
            Some(target) => Some(Mirror {
                to: target.into_destination("mirror", namespace, cluster_domain)?,
                share: share.unwrap_or(Share::ALL),
            }),
            None => None,
        };
        let mirrors = convert_each(&["mirrors"], self.mirrors.0, |mirror| {
            mirror.into_mirror(namespace, cluster_domain)
        })?;

        Ok(Forward {
            to,
            missing_status: None,
            request: headers.request.changes,
            response: headers.response.0,
            path: rewrite.path,
            host,
            timeout: self
                .timeout
                .map(|Time(time)| time)
                .filter(|time| !time.is_zero()),
            retries: self.retries.map(|RetryRule(retries)| retries),
            fault: self.fault.map(Into::into).unwrap_or_default(),
            mirrors: mirror.into_iter().chain(mirrors).collect(),
            cors: self.cors_policy.map(Into::into),
        })
    }
}
