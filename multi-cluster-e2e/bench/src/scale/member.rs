//! One cluster: its exports and its agent.

use std::sync::Arc;

use anyhow::{Context, ensure};
use federation_client::{
    AgentClient, AgentConfig, AgentHandle, AppliedRevisions, ItemState, Publication, PublishStatus,
    Servers, Timing, join,
};
use federation_model::command::Registration;
use federation_model::endpoint_list::{
    EndpointClass, EndpointId, EndpointList, EndpointState, ListedEndpoint,
};
use federation_model::export::Locality;
use federation_model::testing;
use federation_model::{
    ClusterId, Export, ExportScope, FederationView, IpFamily, Revision, ServiceId, TrustDomain,
};
use federation_trust::{BundleSet, PrivateKey, SharedBundles, SharedIdentity};
use multi_cluster_e2e_lab::lab::Lab;
use tokio::sync::{mpsc, watch};

use super::Options;
use super::traffic::CalledServices;

/// Lifetime of join tokens.
const TOKEN_SECONDS: u64 = 600;
/// Namespace of all services.
pub(super) const NAMESPACE: &str = "scale";
/// Number of zones with endpoints of each service.
const ZONES: u32 = 2;

/// One cluster.
pub(super) struct Member {
    pub(super) id: ClusterId,
    /// Names of its services.
    pub(super) services: Vec<ServiceId>,
    publication: watch::Sender<Arc<Publication>>,
    applied: watch::Sender<Revision>,
    membership: Membership,
    called: CalledServices,
    pub(super) handle: Option<AgentHandle>,
}

struct Membership {
    servers: Servers,
    identity: SharedIdentity,
    bundles: SharedBundles,
    clusterset: TrustDomain,
}

impl Member {
    pub(super) async fn join(
        lab: &Lab,
        ids: &[ClusterId],
        number: usize,
        options: &Options,
    ) -> anyhow::Result<Self> {
        let id = ids.get(number).cloned().context("no such cluster")?;
        let token = lab
            .operator()?
            .create_token(&id, TOKEN_SECONDS)
            .await?
            .token
            .parse()?;

        let addresses = lab
            .topology()
            .api_addresses()
            .iter()
            .map(ToString::to_string)
            .collect();

        let servers = Servers::new(addresses)?;
        let joined = join(
            &servers,
            &token,
            &PrivateKey::generate()?,
            &Timing::default(),
        )
        .await?;

        let (bundles, _) = BundleSet::from_bundles([&joined.bundle]);
        let scope = scope(ids, number, options);
        let services: Vec<ServiceId> = (0..options.services)
            .map(|service| service_id(number, service))
            .collect::<anyhow::Result<_>>()?;
        let exports = services.iter().map(|service| {
            let export = export(&id, service, scope.clone(), options.endpoints)?;
            Ok((service.clone(), Arc::new(export)))
        });

        let publication = Publication {
            registration: Registration {
                cluster: id.clone(),
                instance: format!("{number:032x}").parse()?,
                network: "n".parse()?,
                region: None,
                zone: None,
                trust_domain: format!("{id}.{}", joined.clusterset).parse()?,
                gateways: Vec::new(),
                named_gateways: Vec::new(),
                connectivity: None,
                ingress_hosts: Default::default(),
                claims: Default::default(),
                provisional_vips: Default::default(),
            },
            bundle: None,
            exports: exports.collect::<anyhow::Result<_>>()?,
        };

        let membership = Membership {
            servers,
            identity: SharedIdentity::new(joined.identity),
            bundles: SharedBundles::new(bundles),
            clusterset: joined.clusterset,
        };

        let publication = watch::Sender::new(Arc::new(publication));
        let applied = watch::Sender::new(Revision(0));
        let called = called(ids, number, options)?;

        Ok(Self {
            id,
            services,
            publication,
            applied,
            membership,
            called,
            handle: None,
        })
    }

    pub(super) fn start(&mut self) -> anyhow::Result<AgentClient> {
        let Membership {
            servers,
            identity,
            bundles,
            clusterset,
        } = &self.membership;

        let config = AgentConfig {
            servers: servers.clone(),
            identity: identity.clone(),
            bundles: bundles.clone(),
            clusterset: clusterset.clone(),
            store: None,
            view: FederationView::default(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            failover_inputs: watch::channel(Arc::default()).1,
            timing: Timing::default(),
        };

        let (client, handle) = AgentClient::new(
            config,
            self.publication.subscribe(),
            AppliedRevisions::without_proxies(self.applied.subscribe()),
        )?;

        self.handle = Some(handle);
        let (sender, reports) = mpsc::channel(1);
        if !self.called.services.is_empty() {
            tokio::spawn(self.called.clone().report(sender));
        }

        Ok(client.with_measurements(reports))
    }

    /// Handle of the running agent.
    pub(super) fn handle(&self) -> anyhow::Result<&AgentHandle> {
        self.handle.as_ref().context("the agents are not running")
    }

    /// Current view of the running agent.
    pub(super) fn view(&self) -> Arc<FederationView> {
        self.handle
            .as_ref()
            .map(|handle| Arc::clone(&handle.view.borrow()))
            .unwrap_or_default()
    }

    /// Current publish status of the running agent.
    pub(super) fn publish_status(&self) -> PublishStatus {
        self.handle
            .as_ref()
            .map(|handle| handle.publish.borrow().clone())
            .unwrap_or_default()
    }

    /// Describes the state of the agent, with its problems.
    pub(super) fn describe(&self) -> String {
        let Some(handle) = &self.handle else {
            return format!("{} is not running", self.id);
        };

        let view = self.view();
        let publish = self.publish_status();
        let mut text = format!("{} has {} services", self.id, view.exports.len());
        let committed = |state: &&ItemState| matches!(state, ItemState::Committed { .. });
        let refused = |state: &ItemState| match state {
            ItemState::Refused { message, .. } => Some(message.clone()),
            ItemState::Pending | ItemState::Committed { .. } => None,
        };
        let own = publish.exports.values();

        text += &format!(
            ", {} of its {} exports are committed",
            own.clone().filter(committed).count(),
            own.len()
        );

        let problems = [
            ("registration", refused(&publish.registration)),
            ("an export", own.clone().find_map(refused)),
            ("publish", publish.problem.clone()),
            ("watch", handle.watch.borrow().problem.clone()),
            ("report", handle.lease.borrow().problem.clone()),
        ];

        for (what, problem) in problems {
            text += &problem
                .map(|problem| format!("; {what}: {problem}"))
                .unwrap_or_default();
        }

        text
    }

    /// Changes and publishes one export.
    pub(super) fn change(&self, service: &ServiceId, change: impl FnOnce(&mut Export)) {
        self.publication.send_modify(|publication| {
            if let Some(export) = Arc::make_mut(publication).exports.get_mut(service) {
                change(Arc::make_mut(export));
            }
        });
    }
}

fn service_id(cluster: usize, service: usize) -> anyhow::Result<ServiceId> {
    let name = format!("s{cluster:04}-{service:04}").parse()?;
    Ok(ServiceId {
        namespace: NAMESPACE.parse()?,
        name,
    })
}

/// The services of the next clusters in a ring.
fn called(ids: &[ClusterId], number: usize, options: &Options) -> anyhow::Result<CalledServices> {
    let called = ids
        .iter()
        .enumerate()
        .cycle()
        .skip(number + 1)
        .take(ids.len() - 1)
        .flat_map(|(other, id)| {
            (0..options.services).map(move |service| Ok((service_id(other, service)?, id.clone())))
        });

    let services = called.take(options.calls).collect::<anyhow::Result<_>>()?;
    Ok(CalledServices {
        services,
        position: number as f64 / ids.len() as f64,
    })
}

/// The next clusters in a ring, so that all clusters import the same number of services.
fn scope(ids: &[ClusterId], number: usize, options: &Options) -> ExportScope {
    match options.scope {
        None => ExportScope::All,
        Some(_) => {
            let next = ids
                .iter()
                .cycle()
                .skip(number + 1)
                .take(options.importers());
            ExportScope::Clusters(next.cloned().collect())
        }
    }
}

/// An export with this number of ready endpoints.
pub(crate) fn export(
    cluster: &ClusterId,
    service: &ServiceId,
    scope: ExportScope,
    endpoints: u32,
) -> anyhow::Result<Export> {
    Ok(Export {
        service: service.clone(),
        ports: vec![testing::named_port("http", 80)],
        ip_families: [IpFamily::IPv4].into(),
        scope,
        localities: localities(cluster, endpoints, endpoints)?,
        endpoint_list: Some(endpoint_list(cluster, service, endpoints, endpoints)?),
        ..testing::export(cluster.as_str(), "demo/echo")
    })
}

/// The pods of a Deployment with sidecars, of which the first `ready` are ready.
pub(super) fn endpoint_list(
    cluster: &ClusterId,
    service: &ServiceId,
    endpoints: u32,
    ready: u32,
) -> anyhow::Result<EndpointList> {
    let labels = [
        ("app", service.name.as_str()),
        ("version", "v1"),
        ("pod-template-hash", "7cf88c4cc"),
        ("isthmus.dev/sidecar", "true"),
    ];

    let class = Arc::new(EndpointClass {
        identity: Some(
            format!("spiffe://{cluster}.lab/ns/{NAMESPACE}/sa/{}", service.name).parse()?,
        ),
        labels: labels
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
        ports: [testing::port(80).port].into(),
    });

    let endpoint = |number: u32| {
        let state = if number < ready {
            EndpointState::Ready
        } else {
            EndpointState::NotReady
        };

        let zone = Some(format!("{cluster}-{}", number % ZONES).parse()?);
        Ok((
            EndpointId(!u64::from(number)),
            ListedEndpoint {
                state,
                zone,
                hostname: None,
                class: Arc::clone(&class),
            },
        ))
    };

    (0..endpoints).map(endpoint).collect()
}

/// Spreads endpoints, of which `ready` are ready, over the zones.
pub(super) fn localities(
    cluster: &ClusterId,
    endpoints: u32,
    ready: u32,
) -> anyhow::Result<Vec<Locality>> {
    ensure!(ready <= endpoints, "more ready endpoints than endpoints");

    let share = |number: u32, zone: u32| number / ZONES + u32::from(zone < number % ZONES);
    (0..ZONES.min(endpoints))
        .map(|zone| {
            let name = format!("{cluster}-{zone}").parse()?;
            Ok(Locality {
                zone: Some(name),
                ready: share(ready, zone),
                total: share(endpoints, zone),
            })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_spread_over_the_zones() {
        let cluster = "c".parse().unwrap();
        for endpoints in 1..12 {
            for ready in 0..=endpoints {
                let localities = localities(&cluster, endpoints, ready).unwrap();
                let sum = |of: fn(&Locality) -> u32| localities.iter().map(of).sum::<u32>();
                assert_eq!((sum(|l| l.ready), sum(|l| l.total)), (ready, endpoints));
                assert!(localities.iter().all(|l| l.ready <= l.total));
            }
        }
    }

    #[test]
    fn scope_contains_the_next_clusters_in_the_ring() {
        let ids: Vec<ClusterId> = ["a", "b", "c"].map(|id| id.parse().unwrap()).to_vec();

        let options = |scope| Options {
            clusters: 3,
            services: 1,
            endpoints: 1,
            changes: 1,
            seconds: 1,
            scope,
            calls: 0,
        };

        assert_eq!(scope(&ids, 2, &options(None)), ExportScope::All);

        let clusters = |names: [&str; 2]| {
            ExportScope::Clusters(names.iter().map(|id| id.parse().unwrap()).collect())
        };
        assert_eq!(scope(&ids, 2, &options(Some(2))), clusters(["a", "b"]));
        assert_eq!(scope(&ids, 2, &options(Some(9))), clusters(["a", "b"]));
    }
}
