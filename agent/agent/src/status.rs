//! `/status`: the state of the agent as JSON, for operators and `isthmus-lab`.

mod diagnostics;
mod enforcement;
mod export_notes;
pub(crate) mod failures;
pub mod kubernetes;
mod policies;
pub mod replica;
mod view;
mod zones;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use agent_exports::LocalView;
use agent_imports::{PlanConfig, imports};
use agent_objects::{FailoverPolicyResource, Kind, ServiceExport};
use agent_xds::{MeshReceiver, XdsStatus};
use federation_client::{AgentHandle, ItemState};
use federation_kit::expiry::Certificates;
use federation_model::named_gateway::HostAddresses;
use federation_model::{FailoverInputs, FederationView, InstanceId, Rate};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::Instant;

use self::kubernetes::KubernetesStatus;
use self::replica::ReplicaStatus;
use crate::ca::ClusterTrust;
use crate::control::Gateways;
use crate::control::link_traffic::LinkTraffic;
use crate::health_checks::HealthCheckResults;
use crate::jwks::JwksFailures;
use crate::load::Loads;
use crate::metrics::loads::remote_ratio;
use crate::peer_records::PeerRecords;
use crate::source::{Problem, Severity, SourceState};

/// The sources of the page.
#[derive(Debug, Clone)]
pub struct StatusPage {
    /// This cluster.
    pub plan: PlanConfig,
    /// The id of this installation.
    pub instance: InstanceId,
    /// The client of the federation. Set once the agent is a member.
    pub client: Arc<OnceLock<AgentHandle>>,
    /// Why the agent cannot join the federation.
    pub join_problem: watch::Receiver<Option<String>>,
    /// The file with the encrypted clusterset CA, if the cluster should have one.
    pub recovery_file: Option<PathBuf>,
    /// The objects of the cluster and their problems.
    pub source: watch::Receiver<Arc<SourceState>>,
    /// Errors in resources that only other objects, or the clusterset, show.
    pub route_problems: watch::Receiver<Arc<Vec<Problem>>>,
    /// The exports of this cluster.
    pub local: watch::Receiver<Arc<LocalView>>,
    /// The applied view of the federation.
    pub view: watch::Receiver<Arc<FederationView>>,
    /// The view as the servers have sent it.
    pub stored_view: watch::Receiver<Arc<FederationView>>,
    /// What other clusters have sent directly.
    pub records: PeerRecords,
    /// Of the exports of this cluster.
    pub health_checks: watch::Receiver<Arc<HealthCheckResults>>,
    /// Measured links and failover policies.
    pub failover_inputs: watch::Receiver<Arc<FailoverInputs>>,
    /// The traffic of the gateways with other clusters.
    pub link_traffic: LinkTraffic,
    /// The load of the services with a capacity.
    pub loads: Loads,
    /// The CA of this cluster.
    pub trust: watch::Receiver<Arc<ClusterTrust>>,
    /// Why the CA cannot be rotated.
    pub trust_problem: watch::Receiver<Option<String>>,
    /// Whether the CA was requested with name constraints.
    pub expects_name_constraints: bool,
    /// The certificates of the agent and its Envoys.
    pub certificates: Certificates,
    /// Why each JWKS cannot be fetched.
    pub jwks_failures: JwksFailures,
    /// The configuration without the mesh.
    pub data_plane: MeshReceiver,
    /// The mesh, if it is enabled.
    pub ir: MeshReceiver,
    /// The exports that do not fit into the memory for imports.
    pub over_budget: watch::Receiver<BTreeSet<agent_imports::budget::ExportKey>>,
    /// The gateways of this cluster.
    pub gateways: Gateways,
    /// The addresses of the gateways' host names, of all clusters.
    pub gateway_hosts: watch::Receiver<Arc<HostAddresses>>,
    /// The connected Envoys.
    pub xds: XdsStatus,
    /// Set on Kubernetes only.
    pub kubernetes: Option<KubernetesStatus>,
    /// Set if the agent has replicas.
    pub replica: Option<ReplicaStatus>,
}

impl StatusPage {
    /// The present status.
    pub fn render(&self) -> Value {
        let local = Arc::clone(&self.local.borrow());

        let view = Arc::clone(&self.view.borrow());
        let mut page = json!({
            "version": federation_kit::build_info::version(),
            "cluster": self.plan.cluster,
            "instance": self.instance,
            "trust_domain": self.plan.trust_domain,
            "trust": self.trust(),
            "upstream": self.upstream(&view),
            "source": self.source(),
            "exports": self.exports(&local, &view),
            "imports": self.imports(&view, &local),
            "gateways": self.gateways(),
            "gateway_hosts": **self.gateway_hosts.borrow(),
            "xds": self.xds(),
            "links": self.failover_inputs.borrow().links,
            "link_traffic": self.link_traffic.render(),
            "loads": self.loads(),
            "policies": self.policies(),
            "restricted_failovers": self.restricted_failovers(),
            "direct_active_exports": self.direct_active_exports(),
            "overrides": self.source.borrow().objects.overrides(),
            "answering_clusters": self.records.answering(Instant::now()),
        });

        if let Some(kubernetes) = &self.kubernetes {
            merge(&mut page, json!({"kubernetes": kubernetes.render()}));
        }

        let published = self.ir.borrow().clone();
        if let Some(published) = published.filter(|published| !published.ir.nodes.is_empty()) {
            merge(
                &mut page,
                json!({"ambient_pods_to_replace": published.ir.ambient_pods_without_wait()}),
            );
        }

        if let Some(replica) = &self.replica {
            merge(&mut page, json!({"replica": replica.render()}));
        }

        page
    }

    /// The connection to the federation.
    fn upstream(&self, view: &FederationView) -> Value {
        let Some(client) = self.client.get() else {
            let problem = self.join_problem.borrow().clone();
            return json!({"connected": false, "server": null, "revision": view.revision, "age_millis": null,
                          "problem": problem.as_deref().unwrap_or("not a member yet")});
        };

        let watch = client.watch.borrow().clone();
        let lease = client.lease.borrow().clone();
        let age = watch
            .last_message_at
            .map(|at| u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX));

        json!({
            "connected": watch.is_connected(),
            "server": watch.server,
            "revision": watch.revision,
            "applied_revision": view.revision,
            "age_millis": age,
            "has_quorum": watch.has_quorum(),
            "problem": watch.problem,
            "lease": {"until_unix_millis": lease.until, "problem": lease.problem},
            "registration": item_state(&client.publish.borrow().registration),
        })
    }

    fn trust(&self) -> Value {
        let trust = Arc::clone(&self.trust.borrow());
        json!({
            "signs": trust.signing_ca.id().to_string(),
            "until_unix_seconds": trust.signing_ca.lifetime().not_after,
            "incoming": trust.bundle.incoming.map(|id| id.to_string()),
            "rotation": trust.rotation.map(|progress| progress.step.name()),
            "problem": *self.trust_problem.borrow(),
        })
    }

    fn source(&self) -> Value {
        let source = self.source.borrow();
        let routes = self.route_problems.borrow();

        // `exports` and `policies` have the problems of their kinds.
        let listed_elsewhere = [ServiceExport::RESOURCE, FailoverPolicyResource::RESOURCE];
        let routes = routes.iter().filter(|it| {
            it.resource()
                .is_none_or(|(kind, _)| !listed_elsewhere.contains(kind))
        });
        let ok = source.ok()
            && routes
                .clone()
                .all(|problem| problem.severity == Severity::Warning);
        let problems: Vec<&Problem> = source.problems.iter().chain(routes).collect();
        json!({"ok": ok, "loaded": source.loaded, "problems": problems})
    }

    fn exports(&self, local: &LocalView, view: &FederationView) -> Vec<Value> {
        let published = self
            .client
            .get()
            .map(|client| client.publish.borrow().exports.clone())
            .unwrap_or_default();

        let is_follower = self
            .replica
            .as_ref()
            .is_some_and(|replica| !replica.role.borrow().publishes());

        let invalid = local
            .invalid
            .iter()
            .filter(|(service, _)| !local.exports.contains_key(*service));
        let invalid = invalid.map(|(service, invalid)| {
            json!({"service": service.to_string(), "state": "invalid", "reason": invalid.to_string(),
                   "revision": null})
        });

        let valid = local.exports.iter().map(|(service, own)| {
            let of_leader = if is_follower {
                view.exports
                    .get(service)
                    .and_then(|exporters| exporters.get(&self.plan.cluster))
            } else {
                None
            };

            let of_leader = of_leader.map(|export| ItemState::Committed {
                generation: export.generation,
                revision: view.revision,
            });

            let mut export = item_state(
                of_leader
                    .as_ref()
                    .or_else(|| published.get(service))
                    .unwrap_or(&ItemState::Pending),
            );

            let ready = own.export.ready();
            let total = own.export.total();
            merge(
                &mut export,
                json!({"service": service.to_string(), "ready": ready, "total": total}),
            );

            let error = local.invalid.get(service);
            let problem =
                error.map(|error| format!("{error}; the last valid settings stay in use"));
            if let Some(problem) = problem.or_else(|| local.warning(service, view)) {
                merge(&mut export, json!({"problem": problem}));
            }

            export
        });

        let withdrawn = published
            .keys()
            .filter(|service| !local.exports.contains_key(service) && !local.invalid.contains_key(service))
            .map(|service| {
                json!({"service": service.to_string(), "state": "pending", "reason": "being withdrawn",
                       "revision": null})
            });
        invalid.chain(valid).chain(withdrawn).collect()
    }

    fn imports(&self, view: &FederationView, local: &LocalView) -> Vec<Value> {
        let imported = imports(view, local, &self.plan).into_iter();
        let rendered = imported.map(|imported| {
            let conflicts: Vec<&str> = imported
                .import
                .conflicts
                .keys()
                .map(|conflict| conflict.reason())
                .collect();

            json!({
                "service": imported.import.service.to_string(),
                "host": imported.import.service.host(),
                "kind": format!("{:?}", imported.import.kind),
                "vip": imported.vip.first(),
                "vips": imported.vip,
                "clusters": imported.import.clusters,
                "conflicts": conflicts,
            })
        });

        rendered.collect()
    }

    fn gateways(&self) -> Vec<Value> {
        let gateways = self.gateways.all().into_iter();
        gateways
            .map(|(name, gateway)| {
                json!({"name": name, "version": gateway.version, "problems": gateway.problems,
                       "connected": gateway.open_watches > 0})
            })
            .collect()
    }

    /// Rates are calls per second.
    fn loads(&self) -> Vec<Value> {
        let rendered = self.loads.services().into_iter().map(|(service, demand, capacity)| {
            json!({"service": service.to_string(), "demand": demand.as_f64(), "capacity": capacity.local.map(Rate::as_f64),
                   "remote_ratio": remote_ratio(capacity), "spills_over": capacity.spills_over})
        });
        rendered.collect()
    }

    /// Failover policies with warnings.
    fn policies(&self) -> Vec<Value> {
        let source = Arc::clone(&self.source.borrow());
        let all = Arc::clone(&self.route_problems.borrow());

        let rendered = source.objects.policies.iter().map(|(name, object)| {
            let own = all
                .iter()
                .filter(|it| it.resource() == Some((&FailoverPolicyResource::RESOURCE, name)));
            let problems: Vec<&String> = own.map(|problem| &problem.message).collect();
            json!({"name": name, "for": object.scopes, "problems": problems})
        });
        rendered.collect()
    }

    fn xds(&self) -> Vec<Value> {
        let nodes = self.xds.nodes().into_iter();
        nodes
            .map(|(node, status)| {
                json!({"node": node, "acked": status.acked, "rejected": status.rejected,
                       "last_error": status.rejection.or(status.last_error), "synced": status.synced, "version": status.version,
                       "connected_seconds": status.connected_at.map(|at| at.elapsed().as_secs())})
            })
            .collect()
    }
}

fn item_state(state: &ItemState) -> Value {
    match state {
        ItemState::Pending => json!({"state": "pending", "reason": null, "revision": null}),
        ItemState::Committed { revision, .. } => {
            json!({"state": "committed", "reason": null, "revision": revision})
        }
        ItemState::Refused {
            reason, message, ..
        } => {
            json!({"state": "refused", "reason": format!("{reason}: {message}"), "revision": null})
        }
    }
}

fn merge(into: &mut Value, more: Value) {
    if let (Value::Object(into), Value::Object(more)) = (into, more) {
        into.extend(more);
    }
}
