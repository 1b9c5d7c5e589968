//! The fake servers' service for operators.

use federation_api::federation as wire;
use federation_api::federation::admin_server::Admin;
use federation_kit::grpc::TlsPeer;
use federation_trust::JoinTokenText;
use federation_trust::infra::{Role, role};
use federation_trust::verify::peer_id;
use futures::stream;
use tonic::{Request, Response, Status};

use super::clusterset;
use super::federation_service::{ResponseStream, Service};

/// Rejects clients without an operator certificate.
fn authorize<T>(request: Request<T>) -> Result<T, Status> {
    let peer = request.extensions().get::<TlsPeer>().unwrap();
    let id = peer_id(&peer.chain).map_err(|_| Status::unauthenticated("no client certificate"))?;
    match role(&id, Some(&clusterset())) {
        Role::User(..) => Ok(request.into_inner()),
        _ => Err(Status::permission_denied("not an operator")),
    }
}

#[tonic::async_trait]
impl Admin for Service {
    async fn status(
        &self,
        request: Request<wire::StatusRequest>,
    ) -> Result<Response<wire::StatusResponse>, Status> {
        authorize(request)?;
        let clusterset = clusterset().to_string();
        Ok(Response::new(wire::StatusResponse {
            clusterset,
            server_id: self.id,
            ..Default::default()
        }))
    }

    async fn members(
        &self,
        request: Request<wire::MembersRequest>,
    ) -> Result<Response<wire::MembersResponse>, Status> {
        authorize(request)?;
        let member = wire::Member {
            id: self.id,
            ..Default::default()
        };
        Ok(Response::new(wire::MembersResponse {
            members: vec![member],
        }))
    }

    async fn add_member(
        &self,
        request: Request<wire::AddMemberRequest>,
    ) -> Result<Response<wire::MembersChanged>, Status> {
        authorize(request)?;
        Ok(Response::new(wire::MembersChanged {
            changed: true,
            leader_id: self.id,
        }))
    }

    async fn promote_member(
        &self,
        request: Request<wire::PromoteMemberRequest>,
    ) -> Result<Response<wire::MembersChanged>, Status> {
        let changed = !authorize(request)?.only_check;
        Ok(Response::new(wire::MembersChanged {
            changed,
            leader_id: self.id,
        }))
    }

    async fn remove_member(
        &self,
        request: Request<wire::RemoveMemberRequest>,
    ) -> Result<Response<wire::MembersChanged>, Status> {
        let id = authorize(request)?.id;
        Err(Status::not_found(format!("server {id} is not a member")))
    }

    async fn transfer_leadership(
        &self,
        request: Request<wire::TransferLeadershipRequest>,
    ) -> Result<Response<wire::MembersChanged>, Status> {
        let leader_id = authorize(request)?.to.unwrap_or(self.id);
        Ok(Response::new(wire::MembersChanged {
            changed: true,
            leader_id,
        }))
    }

    async fn create_token(
        &self,
        request: Request<wire::CreateTokenRequest>,
    ) -> Result<Response<wire::CreateTokenResponse>, Status> {
        let cluster = authorize(request)?.cluster.parse().unwrap();
        let token = JoinTokenText::generate(cluster, self.federation.ca.fingerprint()).to_string();
        Ok(Response::new(wire::CreateTokenResponse {
            token,
            expires_unix_millis: 99,
            replace: false,
        }))
    }

    async fn list_tokens(
        &self,
        request: Request<wire::ListTokensRequest>,
    ) -> Result<Response<wire::ListTokensResponse>, Status> {
        authorize(request)?;
        Ok(Response::new(wire::ListTokensResponse::default()))
    }

    async fn revoke_token(
        &self,
        request: Request<wire::RevokeTokenRequest>,
    ) -> Result<Response<wire::RevokeTokenResponse>, Status> {
        let id = authorize(request)?.id;
        Err(Status::not_found(format!("no join token begins with {id}")))
    }

    async fn assign_trust_domain(
        &self,
        request: Request<wire::AssignTrustDomainRequest>,
    ) -> Result<Response<wire::TrustChanged>, Status> {
        authorize(request)?;
        Ok(Response::new(wire::TrustChanged::default()))
    }

    async fn rotations(
        &self,
        request: Request<wire::RotationsRequest>,
    ) -> Result<Response<wire::RotationsResponse>, Status> {
        authorize(request)?;
        Ok(Response::new(wire::RotationsResponse::default()))
    }

    async fn rotate(
        &self,
        request: Request<wire::RotateRequest>,
    ) -> Result<Response<wire::TrustChanged>, Status> {
        authorize(request)?;
        Ok(Response::new(wire::TrustChanged { revision: self.id }))
    }

    async fn abort_rotation(
        &self,
        request: Request<wire::AbortRotationRequest>,
    ) -> Result<Response<wire::TrustChanged>, Status> {
        let cluster = authorize(request)?.cluster;
        Err(Status::failed_precondition(format!(
            "no CA rotation of {cluster} is in progress"
        )))
    }

    async fn revoke(
        &self,
        request: Request<wire::RevokeRequest>,
    ) -> Result<Response<wire::TrustChanged>, Status> {
        authorize(request)?;
        Ok(Response::new(wire::TrustChanged { revision: self.id }))
    }

    async fn relationships(
        &self,
        request: Request<wire::RelationshipsRequest>,
    ) -> Result<Response<wire::RelationshipsResponse>, Status> {
        authorize(request)?;
        Ok(Response::new(wire::RelationshipsResponse::default()))
    }

    async fn federate(
        &self,
        request: Request<wire::FederateRequest>,
    ) -> Result<Response<wire::TrustChanged>, Status> {
        authorize(request)?;
        Ok(Response::new(wire::TrustChanged { revision: self.id }))
    }

    async fn end_relationship(
        &self,
        request: Request<wire::EndRelationshipRequest>,
    ) -> Result<Response<wire::TrustChanged>, Status> {
        authorize(request)?;
        Ok(Response::new(wire::TrustChanged { revision: self.id }))
    }

    async fn drain(
        &self,
        request: Request<wire::DrainRequest>,
    ) -> Result<Response<wire::DrainResponse>, Status> {
        authorize(request)?;
        Ok(Response::new(wire::DrainResponse { revision: self.id }))
    }

    async fn start_drain(
        &self,
        _: Request<wire::StartDrainRequest>,
    ) -> Result<Response<wire::DrainResponse>, Status> {
        Err(Status::unimplemented("the fake servers lack this call"))
    }

    async fn drains(
        &self,
        _: Request<wire::DrainsRequest>,
    ) -> Result<Response<wire::DrainsResponse>, Status> {
        Err(Status::unimplemented("the fake servers lack this call"))
    }

    async fn demand(
        &self,
        _: Request<wire::DemandRequest>,
    ) -> Result<Response<wire::DemandResponse>, Status> {
        Err(Status::unimplemented("the fake servers lack this call"))
    }

    async fn grant_host(
        &self,
        _: Request<wire::GrantHostRequest>,
    ) -> Result<Response<wire::GrantHostResponse>, Status> {
        Err(Status::unimplemented("the fake servers lack this call"))
    }

    async fn grant_cluster(
        &self,
        _: Request<wire::GrantClusterRequest>,
    ) -> Result<Response<wire::GrantClusterResponse>, Status> {
        Err(Status::unimplemented("the fake servers lack this call"))
    }

    async fn remove_cluster(
        &self,
        request: Request<wire::RemoveClusterRequest>,
    ) -> Result<Response<wire::TrustChanged>, Status> {
        authorize(request)?;
        Ok(Response::new(wire::TrustChanged { revision: self.id }))
    }

    async fn catalog(
        &self,
        request: Request<wire::CatalogRequest>,
    ) -> Result<Response<wire::CatalogResponse>, Status> {
        authorize(request)?;
        let catalog = self.federation.catalog.borrow();
        let items = catalog
            .items
            .values()
            .map(|(_, item)| item.into())
            .collect();

        let revision = catalog.revision;
        let leader_unix_millis = 5;

        Ok(Response::new(wire::CatalogResponse {
            revision,
            items,
            leader_unix_millis,
            ..Default::default()
        }))
    }

    async fn traffic(
        &self,
        request: Request<wire::TrafficRequest>,
    ) -> Result<Response<wire::TrafficResponse>, Status> {
        authorize(request)?;
        Ok(Response::new(wire::TrafficResponse::default()))
    }

    async fn links(
        &self,
        request: Request<wire::LinksRequest>,
    ) -> Result<Response<wire::LinksResponse>, Status> {
        authorize(request)?;
        Ok(Response::new(wire::LinksResponse::default()))
    }

    async fn incidents(
        &self,
        request: Request<wire::Period>,
    ) -> Result<Response<wire::IncidentsResponse>, Status> {
        authorize(request)?;
        Ok(Response::new(wire::IncidentsResponse::default()))
    }

    async fn transfers(
        &self,
        request: Request<wire::Period>,
    ) -> Result<Response<wire::TransfersResponse>, Status> {
        authorize(request)?;
        Ok(Response::new(wire::TransfersResponse::default()))
    }

    type GraphStream = ResponseStream<wire::ClusterEdges>;

    async fn graph(
        &self,
        request: Request<wire::GraphRequest>,
    ) -> Result<Response<Self::GraphStream>, Status> {
        authorize(request)?;
        Ok(Response::new(Box::pin(stream::empty())))
    }

    async fn open_dashboard(
        &self,
        request: Request<wire::OpenDashboardRequest>,
    ) -> Result<Response<wire::OpenDashboardResponse>, Status> {
        authorize(request)?;
        let https_port = Some(7403);
        Ok(Response::new(wire::OpenDashboardResponse {
            server_id: self.id,
            https_port,
            ..Default::default()
        }))
    }

    type AuditStream = ResponseStream<wire::AuditRecord>;

    /// Sends the next two numbers. With `follow`, the stream then fails.
    async fn audit(
        &self,
        request: Request<wire::AuditRequest>,
    ) -> Result<Response<Self::AuditStream>, Status> {
        let wire::AuditRequest { after, follow } = authorize(request)?;
        let record = |number| {
            Ok(wire::AuditRecord {
                number,
                ..Default::default()
            })
        };

        let end = if follow {
            Some(Err(Status::unavailable("stopping")))
        } else {
            None
        };

        let records = [record(after + 1), record(after + 2)]
            .into_iter()
            .chain(end);
        Ok(Response::new(Box::pin(stream::iter(records))))
    }

    type BackupStream = ResponseStream<wire::BackupPiece>;

    async fn backup(
        &self,
        request: Request<wire::BackupRequest>,
    ) -> Result<Response<Self::BackupStream>, Status> {
        authorize(request)?;
        let piece = |bytes: &[u8]| {
            Ok(wire::BackupPiece {
                bytes: bytes.to_vec(),
            })
        };
        let pieces = [piece(b"one "), piece(b"two")];
        Ok(Response::new(Box::pin(stream::iter(pieces))))
    }
}
