//! The check of a drain: which clients would it leave without a target?
//!
//! It knows scopes, policies, links, paths, gateways, revocations and other drains. For exports
//! that list their endpoints, it also knows the readiness of each port, and the subsets that routes
//! select.

use std::collections::BTreeMap;

use crate::failover_inputs::CLUSTER_LABEL;

use super::scenario::drain;
use super::{RankReason, RankedExporter, Routing};
use crate::capacity::NO_LOADS;
use crate::cluster::Cluster;
use crate::connectivity::Path;
use crate::drain::{Drain, DrainScope, Traffic};
use crate::export::{Export, ExportKind, MtlsMode, Protocol};
use crate::ids::{ClusterId, ServiceId};
use crate::import::ImportPort;
use crate::revocation::Revoked;
use crate::spiffe_id::SpiffeId;

/// A client cluster that would lose its last target for a port of a service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stranded {
    pub service: ServiceId,
    /// The client cluster.
    pub client: ClusterId,
}

/// How sure it is that a client reaches an exporter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    None,
    /// The agent of the exporter is disconnected, so its endpoints may be gone.
    Doubtful,
    Reliable,
}

impl Routing {
    /// Lets the drains that are under way take their full effect.
    pub fn complete_drains<'a>(
        &mut self,
        drains: impl IntoIterator<Item = (&'a ClusterId, &'a DrainScope, &'a Drain)>,
    ) {
        for (cluster, scope, _) in drains
            .into_iter()
            .filter(|(_, _, drain)| drain.to == Traffic::NONE)
        {
            drain(&mut self.view, cluster, scope);
        }
    }

    /// The clients that a full drain would leave without a target, sorted. Call
    /// [`Self::complete_drains`] first.
    pub fn stranded_by(&self, cluster: &ClusterId, scope: &DrainScope) -> Vec<Stranded> {
        let mut after = Self {
            view: self.view.clone(),
            inputs: self.inputs.clone(),
            now: self.now,
            ..Self::default()
        };

        drain(&mut after.view, cluster, scope);
        let exports = self
            .view
            .exports
            .values()
            .filter_map(|exporters| exporters.get(cluster));

        let mut stranded = Vec::new();
        for export in exports.filter(|export| scope.affects(export)) {
            let service = &export.service;

            for client in self.view.clusters.values() {
                let before = self.targets(service, client);

                let after = after.targets(service, client);
                if before
                    .iter()
                    .zip(&after)
                    .any(|(before, after)| after < before)
                {
                    stranded.push(Stranded {
                        service: service.clone(),
                        client: client.id.clone(),
                    });
                }
            }
        }

        stranded
    }

    /// The best target of `client` for each port of `service`, and for each subset that it routes
    /// to. A headless service has one entry.
    fn targets(&self, service: &ServiceId, client: &Cluster) -> Vec<Target> {
        let Some(import) = self.import(service, &client.id) else {
            return Vec::new();
        };

        let caller = self.caller(&client.id, &NO_LOADS);
        let target = |exporter: &ClusterId| match self.view.clusters.get(exporter) {
            Some(cluster) if cluster.id == client.id || cluster.lease.is_held() => Target::Reliable,
            Some(_) => Target::Doubtful,
            None => Target::None,
        };

        if import.kind == ExportKind::Headless {
            let is_listed = |export: &&Export| {
                import.clusters.contains(&export.cluster)
                    && export.ready() > 0
                    && caller.may_call(service, &export.cluster)
            };

            let best = self
                .exports(service)
                .filter(is_listed)
                .map(|export| target(&export.cluster))
                .max();
            return vec![best.unwrap_or(Target::None)];
        }

        let all_endpoints = BTreeMap::new();
        let subsets = caller
            .inputs
            .subsets
            .iter()
            .filter(|subset| subset.service == *service);
        let selectors: Vec<_> = subsets
            .map(|subset| &subset.labels)
            .chain([&all_endpoints])
            .collect();

        let mut targets = Vec::new();
        for port in import
            .ports
            .iter()
            .filter(|it| it.port.protocol != Protocol::Sctp)
        {
            let ranking = caller.rank_port(service, self.exports(service), port);
            let is_usable = |export: &&Export| {
                let ranked = ranking
                    .exporters
                    .iter()
                    .find(|it| it.cluster == export.cluster);
                ranked.is_some_and(|it| self.is_usable(service, client, it, port.port.protocol))
            };
            let usable: Vec<&Export> = self.exports(service).filter(is_usable).collect();

            for labels in &selectors {
                let serving = usable
                    .iter()
                    .filter(|export| has_endpoint(export, port, labels));
                let best = serving.map(|export| target(&export.cluster)).max();
                targets.push(best.unwrap_or(Target::None));
            }
        }
        targets
    }

    fn is_usable(
        &self,
        service: &ServiceId,
        client: &Cluster,
        ranked: &RankedExporter,
        protocol: Protocol,
    ) -> bool {
        // An operator has drained a last resort for a reason, so another drain must not rely on it.
        let is_excluded = matches!(
            ranked.reason,
            RankReason::Unreachable { .. }
                | RankReason::NoPath { .. }
                | RankReason::DrainedLastResort { .. }
        );
        if is_excluded || ranked.reason.ready_endpoints().is_none() {
            return false;
        }

        let export = self
            .exports(service)
            .find(|export| export.cluster == ranked.cluster);
        let Some((export, exporter)) = export.zip(self.view.clusters.get(&ranked.cluster)) else {
            return false;
        };

        if exporter.id == client.id {
            // Local clients use mTLS only for endpoints that terminate it themselves.
            let is_mtls = protocol == Protocol::Tcp && export.mtls.is_end_to_end();
            return !is_mtls || self.has_valid_identity(export, exporter, protocol);
        }

        let has_gateway = |cluster: &Cluster| {
            cluster
                .gateways_for(client)
                .is_some_and(|all| !all.is_empty())
        };

        let is_open = |path: &Path| match path {
            Path::Direct => has_gateway(exporter),
            Path::Reverse => client
                .gateways_for(exporter)
                .is_some_and(|all| !all.is_empty()),
            Path::Relay(relay) => self.view.clusters.get(relay).is_some_and(has_gateway),
        };

        let link = self
            .inputs
            .get(&client.id)
            .and_then(|inputs| inputs.links.get(&ranked.cluster));
        let mut working = ranked
            .paths
            .iter()
            .filter(|path| link.is_none_or(|link| link.may_use(path)));
        working.any(is_open) && self.has_valid_identity(export, exporter, protocol)
    }

    /// Whether clients accept any identity with which the exporter answers.
    fn has_valid_identity(&self, export: &Export, exporter: &Cluster, protocol: Protocol) -> bool {
        let is_valid = |id: &SpiffeId| {
            let bundle = self.view.bundles.get(id.trust_domain());
            bundle.is_none_or(|bundle| !bundle.revoked.contains(&Revoked::Identity(id.clone())))
        };

        let Some(gateway) = SpiffeId::gateway(&exporter.trust_domain) else {
            return false;
        };

        match &export.mtls {
            _ if protocol == Protocol::Udp => {
                export.has_datagrams_from(&gateway) && is_valid(&gateway)
            }
            MtlsMode::Gateway => is_valid(&gateway),
            MtlsMode::EndToEnd { identities } => {
                identities.is_empty() || identities.iter().any(is_valid)
            }
        }
    }
}

/// Whether an endpoint with `labels` serves `port`. Without a list, any endpoint may.
fn has_endpoint(export: &Export, port: &ImportPort, labels: &BTreeMap<String, String>) -> bool {
    // The list names only TCP ports.
    let (Some(list), Protocol::Tcp) = (&export.endpoint_list, port.port.protocol) else {
        return true;
    };

    list.serving(port.port.port).any(|(_, endpoint)| {
        labels.iter().all(|(key, value)| {
            if key == CLUSTER_LABEL {
                value == export.cluster.as_str()
            } else {
                endpoint.class.labels.get(key) == Some(value)
            }
        })
    })
}
