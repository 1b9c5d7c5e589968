//! The fake servers' service for agents.

use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use federation_api::UNKNOWN_BASE;
use federation_api::content_hash::ContentHash;
use federation_api::convert::item::encoded;
use federation_api::federation as wire;
use federation_api::federation::federation_server::Federation as FederationApi;
use federation_kit::grpc::TlsPeer;
use federation_model::{ClusterId, Export, Item, ItemKey, ServiceId, SpiffeId};
use federation_trust::csr::verify_csr;
use federation_trust::infra::{Role, agent_id, role};
use federation_trust::join_token::secret_hash_of;
use federation_trust::verify::peer_id;
use futures::Stream;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use wire::publish_request::Message as PublishMessage;
use wire::publish_response::Message as PublishResult;
use wire::subject::Subject;
use wire::watch_response::Message as WatchMessage;

use super::{Catalog, Federation, clusterset, lifetime};

/// Interval of progress messages on a watch.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) struct Service {
    pub(crate) id: u64,
    pub(crate) federation: Arc<Federation>,
    pub(crate) addresses: Vec<String>,
}

pub(super) type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl Service {
    fn issue(&self, csr: &[u8], id: &SpiffeId) -> Result<Vec<Vec<u8>>, Status> {
        let csr = verify_csr(csr).map_err(|e| Status::invalid_argument(e.to_string()))?;
        let chain = self.federation.ca.issue(&csr, id, lifetime(600)).unwrap();
        Ok(chain.iter().map(|der| der.to_vec()).collect())
    }
}

/// The cluster of the client's certificate. Rejects clients that are not agents.
fn authorize<T>(request: &Request<T>) -> Result<ClusterId, Status> {
    let peer = request.extensions().get::<TlsPeer>().unwrap();
    let id = peer_id(&peer.chain).map_err(|_| Status::unauthenticated("no client certificate"))?;
    match role(&id, Some(&clusterset())) {
        Role::Agent(cluster) => Ok(cluster),
        _ => Err(Status::permission_denied("not an agent")),
    }
}

#[tonic::async_trait]
impl FederationApi for Service {
    type PublishStream = ResponseStream<wire::PublishResponse>;
    type WatchStream = ResponseStream<wire::WatchResponse>;
    type ReportStream = ResponseStream<wire::ReportResponse>;
    type CountStream = ResponseStream<wire::CountResponse>;

    async fn join(
        &self,
        request: Request<wire::JoinRequest>,
    ) -> Result<Response<wire::JoinResponse>, Status> {
        let request = request.into_inner();
        secret_hash_of(&request.token_secret)
            .map_err(|e| Status::invalid_argument(e.to_string()))?;

        let key = verify_csr(&request.csr)
            .map_err(|e| Status::invalid_argument(e.to_string()))?
            .key_hash();

        let cluster = self.federation.configure(|behavior| {
            if behavior.token_used_by.is_some_and(|used_by| used_by != key) {
                return Err(Status::permission_denied("the join token was already used"));
            }
            behavior.token_used_by = Some(key);
            Ok(behavior.issue_for.clone().unwrap_or(request.cluster))
        })?;

        let id = agent_id(&clusterset(), &cluster.parse().unwrap());
        Ok(Response::new(wire::JoinResponse {
            chain: self.issue(&request.csr, &id)?,
            bundle: Some((&self.federation.bundle()).into()),
            clusterset: clusterset().to_string(),
            servers: self.addresses.clone(),
        }))
    }

    async fn login(
        &self,
        _: Request<wire::LoginRequest>,
    ) -> Result<Response<wire::LoginResponse>, Status> {
        Err(Status::unimplemented("the fake servers lack this call"))
    }

    async fn renew(
        &self,
        request: Request<wire::RenewRequest>,
    ) -> Result<Response<wire::RenewResponse>, Status> {
        let id = agent_id(&clusterset(), &authorize(&request)?);
        self.federation
            .record(|requests| requests.renewed.push((self.id, id.clone())));
        Ok(Response::new(wire::RenewResponse {
            chain: self.issue(&request.into_inner().csr, &id)?,
            bundle: Some((&self.federation.bundle()).into()),
            servers: self.addresses.clone(),
        }))
    }

    async fn measure(
        &self,
        request: Request<wire::MeasureRequest>,
    ) -> Result<Response<wire::MeasureResponse>, Status> {
        authorize(&request)?;
        Ok(Response::new(wire::MeasureResponse::default()))
    }

    async fn count(
        &self,
        _: Request<Streaming<wire::CountRequest>>,
    ) -> Result<Response<Self::CountStream>, Status> {
        Err(Status::unimplemented("the fake servers lack this call"))
    }

    async fn publish(
        &self,
        request: Request<Streaming<wire::PublishRequest>>,
    ) -> Result<Response<Self::PublishStream>, Status> {
        let cluster = authorize(&request)?;
        let (sender, responses) = mpsc::channel(8);
        let id = self.id;
        let federation = Arc::clone(&self.federation);
        let mut requests = request.into_inner();

        tokio::spawn(async move {
            let mut mentioned = Vec::new();
            while let Ok(Some(request)) = requests.message().await {
                let response = handle_publish(id, &federation, &cluster, request, &mut mentioned);
                let unresponsive =
                    federation.configure(|behavior| behavior.unresponsive.contains(&id));
                if !unresponsive && sender.send(Ok(response)).await.is_err() {
                    break;
                }
            }
        });

        Ok(Response::new(Box::pin(ReceiverStream::new(responses))))
    }

    async fn watch(
        &self,
        request: Request<wire::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        authorize(&request)?;
        let resume = request.into_inner().resume_revision;
        self.federation
            .record(|requests| requests.watched.push((self.id, resume)));

        let (sender, responses) = mpsc::channel(8);
        let id = self.id;
        let federation = Arc::clone(&self.federation);

        tokio::spawn(async move {
            let mut catalog = federation.catalog.subscribe();
            let mut sent = resume;
            let mut first = true;

            loop {
                let (unresponsive, stalled) = federation.configure(|behavior| {
                    (
                        behavior.unresponsive.contains(&id),
                        behavior.stalled.contains(&id),
                    )
                });

                let messages = if unresponsive {
                    vec![]
                } else {
                    watch_messages(&catalog.borrow_and_update(), &mut sent, first, stalled)
                };
                first = false;

                for message in messages {
                    if sender
                        .send(Ok(wire::WatchResponse {
                            message: Some(message),
                        }))
                        .await
                        .is_err()
                    {
                        return;
                    }
                }

                if sender.is_closed() {
                    return;
                }

                let _ = tokio::time::timeout(PROGRESS_INTERVAL, catalog.changed()).await;
            }
        });

        Ok(Response::new(Box::pin(ReceiverStream::new(responses))))
    }

    async fn report(
        &self,
        request: Request<Streaming<wire::ReportRequest>>,
    ) -> Result<Response<Self::ReportStream>, Status> {
        authorize(&request)?;
        let (sender, responses) = mpsc::channel(8);
        let id = self.id;
        let federation = Arc::clone(&self.federation);
        let mut reports = request.into_inner();

        tokio::spawn(async move {
            federation.record(|requests| requests.report_streams += 1);

            while let Ok(Some(report)) = reports.message().await {
                federation.record(|requests| requests.reported.push((id, report.applied_revision)));
                let stalled = federation.configure(|behavior| behavior.stalled_report_streams);
                if federation.requests(|requests| requests.report_streams) <= stalled {
                    continue;
                }

                let lease = wire::ReportResponse {
                    lease_until_unix_millis: 12_345,
                    ..Default::default()
                };
                if sender.send(Ok(lease)).await.is_err() {
                    break;
                }
            }

            federation.record(|requests| requests.report_streams -= 1);
        });

        Ok(Response::new(Box::pin(ReceiverStream::new(responses))))
    }
}

/// Handles one message of a publish stream. `mentioned` contains the exports that the stream has
/// offered or sent.
fn handle_publish(
    id: u64,
    federation: &Federation,
    cluster: &ClusterId,
    request: wire::PublishRequest,
    mentioned: &mut Vec<ItemKey>,
) -> wire::PublishResponse {
    let service_id = |service: &Option<wire::ServiceId>| -> ServiceId {
        service.clone().unwrap().try_into().unwrap()
    };

    let message = request.message.unwrap();
    let (name, subject, generation) = match &message {
        PublishMessage::Hello(hello) => ("hello".to_owned(), Subject::Hello(hello.clone()), 0),
        PublishMessage::Bundle(bundle) => (
            "bundle".to_owned(),
            Subject::Bundle(bundle.trust_domain.clone()),
            0,
        ),
        PublishMessage::Patch(patch) => {
            let export = patch.export.as_ref().unwrap();
            (
                format!("patch {}", service_id(&export.service)),
                Subject::Export(export.service.clone().unwrap()),
                export.generation,
            )
        }
        PublishMessage::Offer(_) => (
            "offer".to_owned(),
            Subject::SyncPoint(wire::SyncPoint {}),
            0,
        ),
        PublishMessage::SyncPoint(point) => ("sync".to_owned(), Subject::SyncPoint(*point), 0),
        PublishMessage::Put(put) => {
            let subject = Subject::Export(put.service.clone().unwrap());
            (
                format!("put {}", service_id(&put.service)),
                subject,
                put.generation,
            )
        }
        PublishMessage::Remove(remove) => {
            let subject = Subject::Export(remove.service.clone().unwrap());
            (
                format!("remove {}", service_id(&remove.service)),
                subject,
                remove.generation,
            )
        }
    };

    federation.record(|requests| requests.published.push(format!("{id} {name}")));
    let subject = Some(wire::Subject {
        subject: Some(subject),
    });
    let respond = |result| wire::PublishResponse {
        message: Some(result),
    };

    // These servers keep no bases, so the client repeats each patch as a whole export.
    let rejection = if matches!(message, PublishMessage::Patch(_)) {
        Some(UNKNOWN_BASE.to_owned())
    } else {
        let item = name.strip_prefix("put ").unwrap_or(&name);
        federation.configure(|behavior| behavior.rejections.get(item).cloned())
    };
    if let Some(reason) = rejection {
        let message = "rejected by the test".to_owned();
        return respond(PublishResult::Refused(wire::Refused {
            subject,
            generation,
            reason,
            message,
            limit: Some(1),
            present: Some(1),
        }));
    }

    if let PublishMessage::Offer(offer) = &message {
        let compared = compare(&federation.catalog.borrow(), cluster, offer, mentioned);
        return respond(PublishResult::Compared(compared));
    }

    let mut revision = 0;
    federation
        .catalog
        .send_modify(|catalog| revision = commit(catalog, cluster, message, mentioned));

    respond(PublishResult::Committed(wire::Committed {
        subject,
        generation,
        revision,
        features: Vec::new(),
    }))
}

fn compare(
    catalog: &Catalog,
    cluster: &ClusterId,
    offer: &wire::Offer,
    mentioned: &mut Vec<ItemKey>,
) -> wire::Compared {
    let mut exports = Vec::new();
    for offered in &offer.exports {
        let service = offered.service.clone().unwrap().try_into().unwrap();
        let key = ItemKey::Export(service, cluster.clone());
        exports.push(match catalog.items.get(&key) {
            Some((_, Item::Export(export))) => wire::Known {
                generation: Some(export.generation.0),
                same: ContentHash::of_export(export).is(&offered.content_hash),
            },
            _ => wire::Known::default(),
        });

        mentioned.push(key);
    }

    wire::Compared {
        exports,
        bundle_same: false,
        revision: catalog.revision,
    }
}

fn commit(
    catalog: &mut Catalog,
    cluster: &ClusterId,
    message: PublishMessage,
    mentioned: &mut Vec<ItemKey>,
) -> u64 {
    match message {
        PublishMessage::Offer(_) | PublishMessage::Patch(_) => {}
        PublishMessage::Hello(_) => mentioned.clear(),
        PublishMessage::Put(put) => {
            let item = Item::Export(Arc::new(Export::try_from(put).unwrap()));
            mentioned.push(item.key());
            return catalog.put(item);
        }
        PublishMessage::Remove(remove) => {
            let service = remove.service.unwrap().try_into().unwrap();
            return catalog.remove(&ItemKey::Export(service, cluster.clone()));
        }
        PublishMessage::Bundle(bundle) => {
            return catalog.put(Item::Bundle(bundle.try_into().unwrap()));
        }
        PublishMessage::SyncPoint(_) => {
            let owned =
                |key: &ItemKey| matches!(key, ItemKey::Export(_, owner) if owner == cluster);
            let withdrawn: Vec<_> = catalog
                .items
                .keys()
                .filter(|key| owned(key) && !mentioned.contains(key))
                .cloned()
                .collect();

            for key in withdrawn {
                catalog.remove(&key);
            }
        }
    }

    catalog.revision
}

/// The changes since revision `sent`, or a snapshot if this is zero on a new stream, and a progress
/// message.
fn watch_messages(
    catalog: &Catalog,
    sent: &mut u64,
    first: bool,
    stalled: bool,
) -> Vec<WatchMessage> {
    let mut messages = Vec::new();
    let snapshot = first && *sent == 0;
    if snapshot {
        messages.push(WatchMessage::SnapshotBegin(wire::SnapshotBegin {}));
    }

    for (revision, item) in catalog.items.values() {
        if snapshot || revision > sent {
            messages.push(WatchMessage::Upsert(encoded(item)));
        }
    }

    if snapshot {
        let end = wire::SnapshotEnd {
            revision: catalog.revision,
            incarnation: 0,
            timeline: 0,
        };
        messages.push(WatchMessage::SnapshotEnd(end));
    } else {
        for (revision, key) in &catalog.removed {
            if revision > sent && !catalog.items.contains_key(key) {
                messages.push(WatchMessage::Remove(key.into()));
            }
        }
    }

    *sent = catalog.revision;
    let now = SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap()
        .as_millis();

    let leader_unix_millis = if stalled {
        1
    } else {
        u64::try_from(now).unwrap()
    };

    messages.push(WatchMessage::Progress(wire::Progress {
        revision: catalog.revision,
        leader_unix_millis,
        catalog_age_millis: 0,
        timeline: 0,
    }));
    messages
}
