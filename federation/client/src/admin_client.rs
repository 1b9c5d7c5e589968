//! Calls of operators.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use federation_api::convert::ConvertError;
use federation_api::federation as wire;
use federation_api::federation::admin_client::AdminClient as AdminStub;
use federation_api::{CATALOG_AGE, DATA_LOST};
use federation_health::{CallHealth, Diagnostics};
use federation_kit::grpc::ChannelActivity;
use federation_model::{
    Bundle, ClusterId, FailoverInputs, FederationView, Revision, ServiceId, TrustDomain, UnixMillis,
};
use federation_trust::{BundleSet, Identity, SharedBundles, SharedIdentity};
use futures::TryFutureExt;
use rustls::ClientConfig;
use tonic::transport::Channel;
use tonic::{Response, Status};

use crate::connect::{admin_stub, call, channel, first_response, mutual_tls};
use crate::error::ClientError;
use crate::servers::Servers;
use crate::timing::Timing;

/// Timeout of a membership change. The servers respond within ten seconds.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(15);

/// Calls the servers with an operator's certificate. Each call tries one server after another until
/// one responds.
#[derive(Debug, Clone)]
pub struct AdminClient {
    servers: Servers,
    tls: Arc<ClientConfig>,
    timing: Timing,
    /// Addresses to connect to, by the address of the server that they lead to.
    tunnels: BTreeMap<String, String>,
    /// As of the last response.
    outdated: Arc<Mutex<Option<OutdatedCatalog>>>,
}

/// The server that has responded to a call.
pub(crate) struct Responder {
    pub(crate) address: String,
    pub(crate) activity: ChannelActivity,
}

/// A new join token.
#[derive(Debug, Clone)]
pub struct CreatedToken {
    /// The token. It cannot be read again.
    pub token: String,
    /// When the token expires.
    pub expires: UnixMillis,
}

/// The options of a new join token.
#[derive(Debug, Clone, Default)]
pub struct TokenOptions {
    /// Its lifetime. Zero selects the default of the servers.
    pub ttl_seconds: u64,
    /// The trust domain that the cluster gets when it joins.
    pub trust_domain: Option<TrustDomain>,
    /// Whether the agent that redeems it replaces the cluster's agent.
    pub replace: bool,
}

/// The catalog at one revision.
#[derive(Debug, Clone)]
pub struct CatalogSnapshot {
    /// The visible clusters, exports, bundles and VIPs.
    pub view: FederationView,
    /// The leader's clock.
    pub leader_time: UnixMillis,
    /// Failover inputs of the requested cluster, or of all.
    pub failover_inputs: BTreeMap<ClusterId, Arc<FailoverInputs>>,
    /// The unhealthy calls of the requested cluster.
    pub unhealthy_calls: BTreeMap<ServiceId, CallHealth>,
    /// Clusters that have redeemed a join token, and that no agent has registered yet.
    pub unregistered_clusters: Vec<String>,
    /// What the agents report about their clusters. Only with the whole catalog.
    pub diagnostics: BTreeMap<ClusterId, Diagnostics>,
}

impl AdminClient {
    /// Creates a client for the clusterset of `bundle`. Connects on the first call.
    pub fn connect(
        servers: Servers,
        identity: Identity,
        bundle: &Bundle,
        timing: Timing,
    ) -> Result<Self, ClientError> {
        let bundles = BundleSet::of_clusterset(bundle);
        let tls = mutual_tls(
            SharedIdentity::new(identity),
            SharedBundles::new(bundles),
            &bundle.trust_domain,
        )?;

        Ok(Self {
            servers,
            tls,
            timing,
            tunnels: BTreeMap::new(),
            outdated: Arc::default(),
        })
    }

    /// Connects to `tunnel` in place of `server`.
    pub fn add_tunnel(&mut self, server: String, tunnel: String) {
        self.tunnels.insert(server, tunnel);
    }

    pub(crate) fn timing(&self) -> &Timing {
        &self.timing
    }

    /// Addresses of the servers.
    pub fn servers(&self) -> Arc<Vec<String>> {
        self.servers.get()
    }

    /// Why the catalog behind the last response is outdated, if it is.
    pub fn outdated_catalog(&self) -> Option<OutdatedCatalog> {
        *self.outdated.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn record_outdated<R>(&self, response: &Response<R>) {
        let metadata = response.metadata();
        let outdated = if metadata.contains_key(DATA_LOST) {
            Some(OutdatedCatalog::DataLost)
        } else {
            let age_ms = metadata
                .get(CATALOG_AGE)
                .and_then(|it| it.to_str().ok()?.parse().ok());
            age_ms.map(|age_ms| OutdatedCatalog::NoQuorum { age_ms })
        };

        *self.outdated.lock().unwrap_or_else(PoisonError::into_inner) = outdated;
    }

    fn stub(&self, server: &str) -> (AdminStub<Channel>, ChannelActivity) {
        let address = self.tunnels.get(server).map_or(server, String::as_str);
        let (channel, activity) = channel(&self.timing, address, None, &self.tls);
        (admin_stub(channel), activity)
    }

    /// Calls `method` on the first server that responds. Returns that server with the response.
    pub(crate) async fn call_first<Q: Clone, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        limit: Duration,
        request: Q,
        method: impl Fn(AdminStub<Channel>, Q) -> F,
    ) -> Result<(Responder, R), ClientError> {
        first_response(&self.servers(), |server| {
            let (stub, activity) = self.stub(&server);
            let response = method(stub, request.clone()).inspect_ok(|it| self.record_outdated(it));
            async move {
                let response = call(&server, &activity, limit, response).await?;
                Ok((
                    Responder {
                        address: server,
                        activity,
                    },
                    response,
                ))
            }
        })
        .await
    }

    /// Same as [`Self::call_first`], without the server.
    pub(crate) async fn call<Q: Clone, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        limit: Duration,
        request: Q,
        method: impl Fn(AdminStub<Channel>, Q) -> F,
    ) -> Result<R, ClientError> {
        Ok(self.call_first(limit, request, method).await?.1)
    }

    /// Reads the status of the federation from the first server that responds.
    pub async fn status(&self) -> Result<wire::StatusResponse, ClientError> {
        first_response(&self.servers(), |server| async move {
            self.status_of(&server).await
        })
        .await
    }

    /// Reads the status of one server.
    pub async fn status_of(&self, server: &str) -> Result<wire::StatusResponse, ClientError> {
        let status = wire::StatusRequest {};
        let (mut stub, activity) = self.stub(server);
        call(
            server,
            &activity,
            self.timing.response_timeout,
            stub.status(status),
        )
        .await
    }

    /// Lists the federation servers.
    pub async fn members(&self) -> Result<Vec<wire::Member>, ClientError> {
        let method =
            |mut stub: AdminStub<Channel>, request| async move { stub.members(request).await };
        Ok(self
            .call(
                self.timing.response_timeout,
                wire::MembersRequest {},
                method,
            )
            .await?
            .members)
    }

    /// Reads the calls between clusters within the last minute.
    pub async fn traffic(
        &self,
        request: wire::TrafficRequest,
    ) -> Result<wire::TrafficResponse, ClientError> {
        let method =
            |mut stub: AdminStub<Channel>, request| async move { stub.traffic(request).await };
        self.call(self.timing.response_timeout, request, method)
            .await
    }

    /// Reads the round trips between all clusters.
    pub async fn links(&self) -> Result<wire::LinksResponse, ClientError> {
        let method =
            |mut stub: AdminStub<Channel>, request| async move { stub.links(request).await };
        self.call(self.timing.response_timeout, wire::LinksRequest {}, method)
            .await
    }

    /// Reads the incidents of a period.
    pub async fn incidents(
        &self,
        period: wire::Period,
    ) -> Result<wire::IncidentsResponse, ClientError> {
        let method =
            |mut stub: AdminStub<Channel>, request| async move { stub.incidents(request).await };
        self.call(self.timing.response_timeout, period, method)
            .await
    }

    /// Reads the bytes between clusters within a period.
    pub async fn transfers(
        &self,
        period: wire::Period,
    ) -> Result<wire::TransfersResponse, ClientError> {
        let method =
            |mut stub: AdminStub<Channel>, request| async move { stub.transfers(request).await };
        self.call(self.timing.response_timeout, period, method)
            .await
    }

    /// Adds an empty server as a learner.
    pub async fn add_member(
        &self,
        request: &wire::AddMemberRequest,
    ) -> Result<wire::MembersChanged, ClientError> {
        let method =
            |mut stub: AdminStub<Channel>, request| async move { stub.add_member(request).await };
        self.call(MEMBERSHIP_TIMEOUT, request.clone(), method).await
    }

    /// Promotes a learner to a voter.
    pub async fn promote_member(
        &self,
        request: &wire::PromoteMemberRequest,
    ) -> Result<wire::MembersChanged, ClientError> {
        let method = |mut stub: AdminStub<Channel>, request| async move {
            stub.promote_member(request).await
        };
        self.call(MEMBERSHIP_TIMEOUT, *request, method).await
    }

    /// Removes a server.
    pub async fn remove_member(
        &self,
        request: &wire::RemoveMemberRequest,
    ) -> Result<wire::MembersChanged, ClientError> {
        let method = |mut stub: AdminStub<Channel>, request| async move {
            stub.remove_member(request).await
        };
        self.call(MEMBERSHIP_TIMEOUT, *request, method).await
    }

    /// Transfers Raft leadership to another voter.
    pub async fn transfer_leadership(
        &self,
        request: &wire::TransferLeadershipRequest,
    ) -> Result<wire::MembersChanged, ClientError> {
        let method = |mut stub: AdminStub<Channel>, request| async move {
            stub.transfer_leadership(request).await
        };
        self.call(MEMBERSHIP_TIMEOUT, *request, method).await
    }

    /// Requests a link to the dashboard. Also returns the address of the server that serves it.
    pub async fn open_dashboard(
        &self,
    ) -> Result<(String, wire::OpenDashboardResponse), ClientError> {
        let method = |mut stub: AdminStub<Channel>, request| async move {
            stub.open_dashboard(request).await
        };

        let (server, response) = self
            .call_first(
                self.timing.response_timeout,
                wire::OpenDashboardRequest {},
                method,
            )
            .await?;
        Ok((server.address, response))
    }

    /// Creates a join token for `cluster`. With a `ttl_seconds` of zero the servers use their
    /// default.
    pub async fn create_token(
        &self,
        cluster: &ClusterId,
        ttl_seconds: u64,
    ) -> Result<CreatedToken, ClientError> {
        self.create_token_with(
            cluster,
            &TokenOptions {
                ttl_seconds,
                ..TokenOptions::default()
            },
        )
        .await
    }

    /// Like [`Self::create_token`], with all options.
    pub async fn create_token_with(
        &self,
        cluster: &ClusterId,
        options: &TokenOptions,
    ) -> Result<CreatedToken, ClientError> {
        let request = wire::CreateTokenRequest {
            cluster: cluster.to_string(),
            ttl_seconds: options.ttl_seconds,
            trust_domain: options
                .trust_domain
                .as_ref()
                .map(ToString::to_string)
                .unwrap_or_default(),
            replace: options.replace,
        };

        let method =
            |mut stub: AdminStub<Channel>, request| async move { stub.create_token(request).await };
        let response = self
            .call(self.timing.response_timeout, request, method)
            .await?;

        Ok(CreatedToken {
            token: response.token,
            expires: UnixMillis(response.expires_unix_millis),
        })
    }

    /// Lists the join tokens that can still be used.
    pub async fn tokens(&self) -> Result<wire::ListTokensResponse, ClientError> {
        let method =
            |mut stub: AdminStub<Channel>, request| async move { stub.list_tokens(request).await };
        self.call(
            self.timing.response_timeout,
            wire::ListTokensRequest {},
            method,
        )
        .await
    }

    /// Revokes the join token whose id begins with `id`, and returns its cluster.
    pub async fn revoke_token(&self, id: &str) -> Result<String, ClientError> {
        let request = wire::RevokeTokenRequest { id: id.to_owned() };
        let method =
            |mut stub: AdminStub<Channel>, request| async move { stub.revoke_token(request).await };
        Ok(self
            .call(self.timing.response_timeout, request, method)
            .await?
            .cluster)
    }

    /// Reads the part of the catalog that `cluster` may see, or all of it. Tries the next server
    /// also if a response is invalid, because the servers may run different versions.
    pub async fn catalog(
        &self,
        cluster: Option<&ClusterId>,
    ) -> Result<CatalogSnapshot, ClientError> {
        let as_cluster = &cluster.map(ToString::to_string).unwrap_or_default();
        first_response(&self.servers(), |server| async move {
            let request = wire::CatalogRequest {
                as_cluster: as_cluster.clone(),
            };

            let (mut stub, activity) = self.stub(&server);
            let response = call(
                &server,
                &activity,
                self.timing.response_timeout,
                stub.catalog(request)
                    .inspect_ok(|it| self.record_outdated(it)),
            )
            .await?;

            CatalogSnapshot::try_from(response)
                .map_err(|error| ClientError::InvalidResponse { server, error })
        })
        .await
    }
}

impl TryFrom<wire::CatalogResponse> for CatalogSnapshot {
    type Error = ConvertError;
    fn try_from(from: wire::CatalogResponse) -> Result<Self, ConvertError> {
        let mut view = FederationView {
            revision: Revision(from.revision),
            ..FederationView::default()
        };

        for item in from.items {
            view.upsert(item.try_into()?);
        }

        let mut failover_inputs = BTreeMap::new();
        for inputs in from.outlooks {
            let (cluster, inputs): (ClusterId, FailoverInputs) = inputs.try_into()?;
            failover_inputs.insert(cluster, Arc::new(inputs));
        }

        let unhealthy = from.health.unwrap_or_default().unhealthy.into_iter();
        let unhealthy_calls = unhealthy
            .map(<(ServiceId, CallHealth)>::try_from)
            .collect::<Result<_, _>>()?;
        let diagnostics = from.diagnostics.into_iter();
        let diagnostics = diagnostics
            .filter_map(|(cluster, reported)| Some((cluster.parse().ok()?, reported.into())))
            .collect();
        let leader_time = UnixMillis(from.leader_unix_millis);

        Ok(Self {
            view,
            leader_time,
            failover_inputs,
            unhealthy_calls,
            unregistered_clusters: from.unregistered_clusters,
            diagnostics,
        })
    }
}

/// Why the agents know more than a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutdatedCatalog {
    NoQuorum { age_ms: u64 },
    DataLost,
}
