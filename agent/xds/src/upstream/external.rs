//! The clusters of external hosts. The hosts of a ServiceEntry have the same endpoints, which are
//! encoded once.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_envoy_api::envoy::config::cluster::v3::Cluster;
use agent_envoy_api::envoy::config::endpoint::v3::ClusterLoadAssignment;
use agent_ir::{Backend, Discovery, Priority};
use agent_policy::Domain;

use super::{ClientKind, Upstream, endpoint, names, of_backend};
use crate::resource::{Resource, Tail};

/// A list of endpoints by its address in memory, and whether it is part of the cluster.
type ListKey = (*const Vec<Priority>, bool);

/// The encoded lists of endpoints. Each one keeps its source, so that no other list gets the same
/// address.
#[derive(Default)]
pub(crate) struct SharedEndpoints(BTreeMap<ListKey, (Arc<Vec<Priority>>, Tail)>);

impl SharedEndpoints {
    /// The clusters of a sidecar for a backend.
    pub(crate) fn for_sidecars(&mut self, backend: &Backend) -> Vec<Upstream> {
        names(backend)
            .map(|name| self.upstream(name, backend, ClientKind::Sidecar))
            .collect()
    }

    /// The same as [`Upstream::new`].
    pub(crate) fn upstream(
        &mut self,
        name: String,
        backend: &Backend,
        proxy: ClientKind,
    ) -> Upstream {
        match &backend.discovery {
            _ if backend.id.domain != Domain::External => Upstream::new(name, backend, proxy),
            Discovery::Static => {
                let tail = self.get(backend, || {
                    Tail::new(&endpoint::of_backend(String::new(), backend, None))
                });
                let head = ClusterLoadAssignment {
                    cluster_name: name.clone(),
                    ..Default::default()
                };
                let cluster = Resource::new(&of_backend(name.clone(), backend, proxy));

                Upstream {
                    name,
                    cluster,
                    endpoints: Some(Resource::with_tail(&head, tail)),
                }
            }
            Discovery::Dns { hosts, first_only } if hosts.len() > 1 => {
                let tail = self.get(backend, || {
                    let load_assignment = of_backend(String::new(), backend, proxy).load_assignment;
                    Tail::new(&Cluster {
                        load_assignment,
                        ..Cluster::default()
                    })
                });

                let discovery = Discovery::Dns {
                    hosts: Arc::default(),
                    first_only: *first_only,
                };

                let mut head = of_backend(
                    name.clone(),
                    &Backend {
                        discovery,
                        ..backend.clone()
                    },
                    proxy,
                );

                head.load_assignment
                    .iter_mut()
                    .for_each(|assignment| assignment.endpoints.clear());

                Upstream {
                    name,
                    cluster: Resource::with_tail(&head, tail),
                    endpoints: None,
                }
            }
            _ => Upstream::new(name, backend, proxy),
        }
    }

    fn get(
        &mut self,
        Backend {
            port, discovery, ..
        }: &Backend,
        encode: impl FnOnce() -> Tail,
    ) -> &Tail {
        let key = (
            Arc::as_ptr(&port.priorities),
            *discovery != Discovery::Static,
        );

        &self
            .0
            .entry(key)
            .or_insert_with(|| (Arc::clone(&port.priorities), encode()))
            .1
    }
}

#[cfg(test)]
mod tests {
    use agent_data_plane::Via;
    use agent_ir::{BackendId, Endpoint, PortEndpoints};
    use agent_policy::TrafficPolicy;
    use federation_model::AppProtocol;

    use super::*;

    #[test]
    fn hosts_share_encoded_endpoints_and_envoy_gets_the_same_messages() {
        let endpoint = |last| {
            Endpoint::new(
                ([192, 0, 2, last], 80).into(),
                "east".parse().unwrap(),
                Via::Plain,
            )
        };

        let port = PortEndpoints::new(AppProtocol::Http, (1..=3).map(endpoint).collect());
        let hosts = ["a.test", "b.test", "c.test"].map(str::to_owned).into();

        for discovery in [
            Discovery::Static,
            Discovery::Dns {
                hosts,
                first_only: false,
            },
        ] {
            let mut shared = SharedEndpoints::default();
            for host in ["com/a:80", "com/b:80"] {
                let domain = Domain::External;
                let service = host.parse().unwrap();
                let id = BackendId {
                    domain,
                    port: service,
                    subset: None,
                    address: None,
                    entry_namespace: None,
                    cluster_domain: agent_policy::ClusterDomain::default(),
                };

                let backend = Backend::new(id, port.clone(), TrafficPolicy::default());
                let backend = Backend {
                    discovery: discovery.clone(),
                    ..backend
                };

                let decode = |Upstream {
                                  cluster, endpoints, ..
                              }: Upstream| {
                    let endpoints =
                        endpoints.map(|it| it.body.to_msg::<ClusterLoadAssignment>().unwrap());
                    (cluster.body.to_msg::<Cluster>().unwrap(), endpoints)
                };

                assert_eq!(
                    decode(shared.upstream(host.to_owned(), &backend, ClientKind::Sidecar)),
                    decode(Upstream::new(
                        host.to_owned(),
                        &backend,
                        ClientKind::Sidecar
                    ))
                );
            }

            assert_eq!(shared.0.len(), 1);
        }
    }
}
