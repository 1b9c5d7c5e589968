//! `trust federate` and `trust unfederate`: SPIFFE federation with trust domains outside the
//! clusterset.

use std::path::Path;
use std::time::Duration;

use federation_api::federation::{EndRelationshipRequest, FederateRequest, Relationship};
use federation_model::{EndpointUrl, SpiffeId, TrustDomain};
use serde::Serialize;
use tokio::time::Instant;

use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::output::{Report, format_age};
use crate::verbs::ca::bundle;

/// How long to wait for a server to fetch the bundle for the first time.
const FIRST_FETCH_TIMEOUT: Duration = Duration::from_secs(25);
/// How often the result of the fetch is read.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A trust domain outside the clusterset, and the state of its bundle on one server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct FederatedDomain {
    /// Name of the trust domain.
    pub trust_domain: String,
    /// URL of the bundle endpoint.
    pub endpoint: String,
    /// SPIFFE ID of the endpoint; absent if it is authenticated by Web PKI.
    pub endpoint_id: Option<String>,
    /// Seconds since the last successful fetch; absent if there was none since the server started.
    pub fetched_seconds_ago: Option<u64>,
    /// Why the last fetch failed, if it did.
    pub problem: Option<String>,
}

impl From<Relationship> for FederatedDomain {
    fn from(relationship: Relationship) -> Self {
        let non_empty = |text: String| (!text.is_empty()).then_some(text);
        Self {
            trust_domain: relationship.trust_domain,
            endpoint: relationship.endpoint_url,
            endpoint_id: non_empty(relationship.endpoint_spiffe_id),
            fetched_seconds_ago: relationship.fetched_seconds_ago,
            problem: non_empty(relationship.problem),
        }
    }
}

impl FederatedDomain {
    /// Describes the trust domain in one line.
    pub(super) fn describe(&self) -> String {
        let Self {
            trust_domain,
            endpoint,
            ..
        } = self;

        let authentication = self.endpoint_id.as_deref().unwrap_or("Web PKI");
        let fetched = match self.fetched_seconds_ago {
            Some(seconds) => format!(
                "bundle fetched {} ago",
                format_age(seconds.saturating_mul(1_000))
            ),
            None => "bundle not fetched since the server started".to_owned(),
        };

        let problem = self
            .problem
            .as_ref()
            .map(|problem| format!("; last error: {problem}"))
            .unwrap_or_default();

        format!(
            "{trust_domain} from {endpoint} (authenticated by {authentication}): {fetched}{problem}"
        )
    }
}

/// A trust domain to federate with.
#[derive(Debug)]
pub struct Options<'a> {
    /// Name of the trust domain.
    pub trust_domain: &'a TrustDomain,
    /// URL of the bundle endpoint.
    pub endpoint: &'a EndpointUrl,
    /// SPIFFE ID of the endpoint; none for Web PKI.
    pub endpoint_id: Option<&'a SpiffeId>,
    /// File with the initial bundle.
    pub bundle: Option<&'a Path>,
}

/// Federates with a trust domain and waits until its bundle was fetched.
///
/// # Errors
/// When the first fetch fails. The trust domain is federated nevertheless, and the servers retry.
pub async fn federate(client: &Client, options: &Options<'_>) -> Result<FederatedDomain, Failure> {
    let bundle = options
        .bundle
        .map(|path| bundle::read_bundle(options.trust_domain, path))
        .transpose()?;

    let request = FederateRequest {
        trust_domain: options.trust_domain.to_string(),
        endpoint_url: options.endpoint.to_string(),
        endpoint_spiffe_id: options
            .endpoint_id
            .map(ToString::to_string)
            .unwrap_or_default(),
        bundle: bundle.as_ref().map(Into::into),
    };

    client.call(client.admin.federate(&request)).await?;
    let deadline = Instant::now() + FIRST_FETCH_TIMEOUT;

    loop {
        let domain = list(client)
            .await?
            .into_iter()
            .find(|d| d.trust_domain == options.trust_domain.as_str());

        match domain {
            Some(FederatedDomain {
                problem: Some(problem),
                ..
            }) => {
                let cause = format!(
                    "federated with {}, but its bundle cannot be fetched: {problem}",
                    options.trust_domain
                );
                return Err(Failure::new(Kind::Refused, cause).hint(
                    "the servers retry every minute; check the result: isthmus trust status",
                ));
            }
            Some(domain) if domain.fetched_seconds_ago.is_some() || Instant::now() > deadline => {
                return Ok(domain);
            }
            _ => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

/// Reads all federated trust domains.
pub(super) async fn list(client: &Client) -> Result<Vec<FederatedDomain>, Failure> {
    let response = client.call(client.admin.relationships()).await?;
    Ok(response.relationships.into_iter().map(Into::into).collect())
}

/// A trust domain that is no longer federated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Unfederated {
    /// Name of the trust domain.
    pub trust_domain: String,
    /// Revision that contains the change.
    pub revision: u64,
}

/// Stops federating with a trust domain.
pub async fn unfederate(
    client: &Client,
    trust_domain: &TrustDomain,
) -> Result<Unfederated, Failure> {
    let request = EndRelationshipRequest {
        trust_domain: trust_domain.to_string(),
    };
    let revision = client
        .call(client.admin.end_relationship(&request))
        .await?
        .revision;

    Ok(Unfederated {
        trust_domain: request.trust_domain,
        revision,
    })
}

impl Report for FederatedDomain {
    fn to_text(&self) -> String {
        self.describe() + "\n"
    }
}

impl Report for Unfederated {
    fn to_text(&self) -> String {
        format!("trust domain {} is no longer trusted\n", self.trust_domain)
    }
}
