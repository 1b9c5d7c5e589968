//! The Admin service. `app/gate.rs` has checked the role of the caller.

use std::collections::BTreeMap;
use std::sync::Arc;

use federation_api::federation as wire;
use federation_api::federation::admin_server::Admin;
use federation_model::{ClusterId, Item, Operator, State};
use federation_raft::MemberRole;
use tonic::{Request, Response, Status};

use super::{
    Context, ResponseStream, audit, backup, cluster_grants, dashboard, drain, host_grants,
    membership, relationships, server_status, tokens, traffic, trust, trust_domains,
};
use crate::authz::{self, UserCaller};

/// `isthmus.federation.v1.Admin`.
#[derive(Debug, Clone)]
pub struct AdminService(pub Arc<Context>);

impl AdminService {
    fn user<T>(&self, request: &Request<T>) -> Result<UserCaller, Status> {
        authz::require_user(&self.0, request.extensions())
    }

    fn operator<T>(&self, request: &Request<T>) -> Result<Operator, Status> {
        Ok(self.user(request)?.operator())
    }
}

#[tonic::async_trait]
impl Admin for AdminService {
    async fn status(
        &self,
        request: Request<wire::StatusRequest>,
    ) -> Result<Response<wire::StatusResponse>, Status> {
        self.user(&request)?;
        Ok(Response::new(server_status::status(&self.0)))
    }

    async fn members(
        &self,
        request: Request<wire::MembersRequest>,
    ) -> Result<Response<wire::MembersResponse>, Status> {
        self.user(&request)?;

        let member = |member: federation_raft::MemberStatus| wire::Member {
            id: member.id.0,
            api_address: member.member.api,
            raft_address: member.member.raft,
            role: match member.role {
                MemberRole::Leader => wire::MemberRole::Leader,
                MemberRole::Follower => wire::MemberRole::Follower,
                MemberRole::Learner => wire::MemberRole::Learner,
            }
            .into(),
            matched_index: member.matched,
        };

        let members = self
            .0
            .node
            .status()
            .members
            .into_iter()
            .map(member)
            .collect();
        Ok(Response::new(wire::MembersResponse { members }))
    }

    async fn add_member(
        &self,
        request: Request<wire::AddMemberRequest>,
    ) -> Result<Response<wire::MembersChanged>, Status> {
        let operator = self.operator(&request)?;
        membership::add(&self.0, &operator, request.into_inner()).await
    }

    async fn promote_member(
        &self,
        request: Request<wire::PromoteMemberRequest>,
    ) -> Result<Response<wire::MembersChanged>, Status> {
        let operator = self.operator(&request)?;
        membership::promote(&self.0, &operator, request.get_ref()).await
    }

    async fn remove_member(
        &self,
        request: Request<wire::RemoveMemberRequest>,
    ) -> Result<Response<wire::MembersChanged>, Status> {
        let operator = self.operator(&request)?;
        membership::remove(&self.0, &operator, request.get_ref()).await
    }

    async fn transfer_leadership(
        &self,
        request: Request<wire::TransferLeadershipRequest>,
    ) -> Result<Response<wire::MembersChanged>, Status> {
        let operator = self.operator(&request)?;
        membership::transfer(&self.0, &operator, request.get_ref()).await
    }

    async fn create_token(
        &self,
        request: Request<wire::CreateTokenRequest>,
    ) -> Result<Response<wire::CreateTokenResponse>, Status> {
        let operator = self.operator(&request)?;
        tokens::create(&self.0, &operator, request.get_ref())
            .await
            .map(Response::new)
    }

    async fn list_tokens(
        &self,
        request: Request<wire::ListTokensRequest>,
    ) -> Result<Response<wire::ListTokensResponse>, Status> {
        self.user(&request)?;
        Ok(Response::new(tokens::list(&self.0)))
    }

    async fn revoke_token(
        &self,
        request: Request<wire::RevokeTokenRequest>,
    ) -> Result<Response<wire::RevokeTokenResponse>, Status> {
        let operator = self.operator(&request)?;
        tokens::revoke(&self.0, &operator, &request.get_ref().id).await
    }

    async fn assign_trust_domain(
        &self,
        request: Request<wire::AssignTrustDomainRequest>,
    ) -> Result<Response<wire::TrustChanged>, Status> {
        let operator = self.operator(&request)?;
        trust_domains::assign(&self.0, &operator, request.get_ref()).await
    }

    async fn rotations(
        &self,
        request: Request<wire::RotationsRequest>,
    ) -> Result<Response<wire::RotationsResponse>, Status> {
        self.user(&request)?;
        Ok(Response::new(trust::rotations(&self.0)))
    }

    async fn rotate(
        &self,
        request: Request<wire::RotateRequest>,
    ) -> Result<Response<wire::TrustChanged>, Status> {
        let operator = self.operator(&request)?;
        trust::rotate(&self.0, &operator, request.into_inner()).await
    }

    async fn abort_rotation(
        &self,
        request: Request<wire::AbortRotationRequest>,
    ) -> Result<Response<wire::TrustChanged>, Status> {
        let operator = self.operator(&request)?;
        trust::abort(&self.0, &operator, request.get_ref()).await
    }

    async fn revoke(
        &self,
        request: Request<wire::RevokeRequest>,
    ) -> Result<Response<wire::TrustChanged>, Status> {
        let operator = self.operator(&request)?;
        trust::revoke(&self.0, &operator, request.get_ref()).await
    }

    async fn relationships(
        &self,
        request: Request<wire::RelationshipsRequest>,
    ) -> Result<Response<wire::RelationshipsResponse>, Status> {
        self.user(&request)?;
        Ok(Response::new(relationships::list(&self.0)))
    }

    async fn federate(
        &self,
        request: Request<wire::FederateRequest>,
    ) -> Result<Response<wire::TrustChanged>, Status> {
        let operator = self.operator(&request)?;
        relationships::federate(&self.0, &operator, request.into_inner()).await
    }

    async fn end_relationship(
        &self,
        request: Request<wire::EndRelationshipRequest>,
    ) -> Result<Response<wire::TrustChanged>, Status> {
        let operator = self.operator(&request)?;
        relationships::end(&self.0, &operator, request.get_ref()).await
    }

    async fn drain(
        &self,
        request: Request<wire::DrainRequest>,
    ) -> Result<Response<wire::DrainResponse>, Status> {
        drain::drain(&self.0, &self.user(&request)?, request.get_ref()).await
    }

    async fn start_drain(
        &self,
        request: Request<wire::StartDrainRequest>,
    ) -> Result<Response<wire::DrainResponse>, Status> {
        drain::start_drain(&self.0, &self.user(&request)?, request.get_ref()).await
    }

    async fn drains(
        &self,
        request: Request<wire::DrainsRequest>,
    ) -> Result<Response<wire::DrainsResponse>, Status> {
        self.user(&request)?;
        Ok(Response::new(drain::list(&self.0)))
    }

    async fn demand(
        &self,
        request: Request<wire::DemandRequest>,
    ) -> Result<Response<wire::DemandResponse>, Status> {
        self.user(&request)?;
        traffic::demand(&self.0, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn grant_host(
        &self,
        request: Request<wire::GrantHostRequest>,
    ) -> Result<Response<wire::GrantHostResponse>, Status> {
        let operator = self.operator(&request)?;
        host_grants::grant(&self.0, &operator, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn grant_cluster(
        &self,
        request: Request<wire::GrantClusterRequest>,
    ) -> Result<Response<wire::GrantClusterResponse>, Status> {
        let operator = self.operator(&request)?;
        cluster_grants::grant(&self.0, &operator, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn remove_cluster(
        &self,
        request: Request<wire::RemoveClusterRequest>,
    ) -> Result<Response<wire::TrustChanged>, Status> {
        let operator = self.operator(&request)?;
        trust::remove_cluster(&self.0, &operator, request.get_ref()).await
    }

    async fn catalog(
        &self,
        request: Request<wire::CatalogRequest>,
    ) -> Result<Response<wire::CatalogResponse>, Status> {
        self.user(&request)?;
        let as_cluster = request.into_inner().as_cluster;
        let as_cluster: Option<ClusterId> = match as_cluster.as_str() {
            "" => None,
            text => Some(
                text.parse()
                    .map_err(|error| self.0.refuse_invalid("bad_cluster", &error))?,
            ),
        };

        let (revision, items, inputs, unregistered_clusters) = self.0.node.read(|state, _| {
            let items = as_cluster
                .as_ref()
                .map_or_else(|| all_items(state), |c| state.snapshot_for(c));
            let clusters = state.clusters().map(|cluster| &cluster.id);
            let selected =
                clusters.filter(|id| as_cluster.as_ref().is_none_or(|selected| selected == *id));
            let inputs = selected.map(|id| (id.clone(), self.0.health.live.inputs(state, id)));
            let unregistered = state.unregistered_clusters().map(ToString::to_string);

            (
                state.revision(),
                items,
                inputs.collect::<Vec<_>>(),
                unregistered.collect(),
            )
        });

        let health = as_cluster
            .as_ref()
            .map(|cluster| calls_health(&self.0, cluster));

        let mut diagnostics = BTreeMap::new();
        if as_cluster.is_none() {
            for (cluster, measurements) in self.0.health.live.last_of_connected_clusters() {
                diagnostics.insert(cluster.to_string(), (&measurements.diagnostics).into());
            }
        }

        let outlooks = inputs
            .iter()
            .map(|(cluster, inputs)| (cluster, inputs.as_ref()).into())
            .collect();
        let items = items.iter().map(Into::into).collect();
        let leader_unix_millis = self.0.node.last_batch_at().0;
        let revision = revision.0;

        Ok(Response::new(wire::CatalogResponse {
            revision,
            items,
            leader_unix_millis,
            outlooks,
            health,
            unregistered_clusters,
            diagnostics,
        }))
    }

    async fn traffic(
        &self,
        request: Request<wire::TrafficRequest>,
    ) -> Result<Response<wire::TrafficResponse>, Status> {
        self.user(&request)?;
        traffic::traffic(&self.0, request.into_inner()).map(Response::new)
    }

    async fn links(
        &self,
        request: Request<wire::LinksRequest>,
    ) -> Result<Response<wire::LinksResponse>, Status> {
        self.user(&request)?;
        Ok(Response::new(traffic::links(&self.0)))
    }

    async fn incidents(
        &self,
        request: Request<wire::Period>,
    ) -> Result<Response<wire::IncidentsResponse>, Status> {
        self.user(&request)?;
        super::past::incidents(&self.0, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn transfers(
        &self,
        request: Request<wire::Period>,
    ) -> Result<Response<wire::TransfersResponse>, Status> {
        self.user(&request)?;
        super::past::transfers(&self.0, request.into_inner())
            .await
            .map(Response::new)
    }

    type GraphStream = ResponseStream<wire::ClusterEdges>;

    async fn graph(
        &self,
        request: Request<wire::GraphRequest>,
    ) -> Result<Response<Self::GraphStream>, Status> {
        let caller = self.user(&request)?.caller;
        let edges = traffic::graph(&self.0, request.get_ref())?;
        Ok(Response::new(self.0.until_revoked(caller, edges)))
    }

    async fn open_dashboard(
        &self,
        request: Request<wire::OpenDashboardRequest>,
    ) -> Result<Response<wire::OpenDashboardResponse>, Status> {
        let user = self.user(&request)?;
        let operator = user.operator();
        Ok(Response::new(dashboard::open(
            &self.0,
            &operator,
            user.caller,
        )))
    }

    type AuditStream = ResponseStream<wire::AuditRecord>;

    async fn audit(
        &self,
        request: Request<wire::AuditRequest>,
    ) -> Result<Response<Self::AuditStream>, Status> {
        let caller = self.user(&request)?.caller;
        let records = audit::audit(Arc::clone(&self.0), request.get_ref());
        Ok(Response::new(self.0.until_revoked(caller, records)))
    }

    type BackupStream = ResponseStream<wire::BackupPiece>;

    async fn backup(
        &self,
        request: Request<wire::BackupRequest>,
    ) -> Result<Response<Self::BackupStream>, Status> {
        let user = self.user(&request)?;
        let operator = user.operator();
        let pieces = backup::backup(&self.0, &operator).await?;
        Ok(Response::new(self.0.until_revoked(user.caller, pieces)))
    }
}

/// The unhealthy calls of one cluster.
fn calls_health(context: &Context, caller: &ClusterId) -> wire::CallsHealth {
    let report = context.health.report();
    let unhealthy = report.calls.unhealthy.iter();
    let of_caller = unhealthy
        .filter_map(|(service, callers)| Some((service, callers.get(caller)?.as_ref()).into()));
    wire::CallsHealth {
        unhealthy: of_caller.collect(),
    }
}

fn all_items(state: &State) -> Vec<Item> {
    let clusters = state.clusters().cloned().map(Item::Cluster);
    let bundles = state.bundles().map(Item::Bundle);
    let vips = state
        .vips()
        .map(|(service, vip)| Item::Vip(service.clone(), *vip));

    let exports = state
        .exports()
        .cloned()
        .map(|export| Item::Export(Arc::new(export)));
    clusters.chain(bundles).chain(vips).chain(exports).collect()
}
