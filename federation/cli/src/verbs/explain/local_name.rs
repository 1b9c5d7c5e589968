//! Where a name in `cluster.local` leads.

use agent_objects::service_labels::is_data_store_number;
use federation_health::diagnostics::LocalName;
use federation_model::ServiceId;

use super::{Explanation, Outcome};

impl Explanation {
    pub(super) fn judge_local_name(&mut self, service: &ServiceId) {
        let Self { host, from, .. } = &*self;
        let use_import = format!("to reach other clusters, use {host}");

        match self.local_name.clone() {
            Some(LocalName::LocalPods) => {
                let note = format!(
                    "a name in cluster.local leads to the ready pods in {from}, and to the other \
                     clusters only when none is ready; drains, fences and weights do not move clients \
                     without a proxy away from these pods"
                );
                self.causes.notes.push(note);
            }
            Some(LocalName::OtherClusters) => {
                let note = format!(
                    "no pod is ready in {from}, so the name in cluster.local has failed over to the \
                     other clusters"
                );
                self.causes.notes.push(note);
            }
            Some(LocalName::Unavailable) => {
                let note = format!("no pod is ready in {from}, and no other cluster can take over");
                self.causes.notes.push(note);
                self.lack_local_endpoints("start a pod in one of the clusters".to_owned());
            }
            Some(LocalName::Unsupported(obstacle)) => {
                let note = format!("the Service in {from} does not fail over, because {obstacle}");
                self.causes.notes.push(note);
                self.judge_plain_service(use_import);
            }
            None if self.has_data_store_port() => self.judge_plain_service(use_import),
            None => self.judge_plain_service(format!(
                "{use_import}, or run in {from}: kubectl -n {} label service {} \
                 isthmus.dev/cluster-local=failover",
                service.namespace, service.name
            )),
        }
    }

    /// The failover label would send the writes of such a service to another cluster.
    fn has_data_store_port(&self) -> bool {
        let mut ports = self.ports.iter();
        ports.any(|port| is_data_store_number(port.number.into()))
    }

    /// The servers know the Service of the client cluster only if that cluster exports it.
    fn judge_plain_service(&mut self, advice: String) {
        let from = &self.from;
        let own = self.exporters.iter().find(|it| it.cluster == *from);

        let note = match own.map(|own| own.ready) {
            None => format!(
                "a name in cluster.local resolves only if {from} has the Service itself; {advice}"
            ),
            Some(1..) => {
                format!("a name in cluster.local leads only to the pods in {from}; {advice}")
            }
            Some(0) => {
                self.lack_local_endpoints(advice);
                "this name fails over only with the label isthmus.dev/cluster-local, or for \
                 proxies with the chart value sidecars.clusterLocalFailover"
                    .to_owned()
            }
        };
        self.causes.notes.push(note);
    }

    /// Another outcome already explains why no cluster answers.
    fn lack_local_endpoints(&mut self, next_step: String) {
        if self.outcome == Outcome::Reachable {
            self.outcome = Outcome::NoLocalEndpoints;
            self.causes.next_step = Some(next_step);
        }
    }
}
