//! Finds the imported ports whose targets all fail. Their listeners close, so that the kernel
//! refuses connections as for a plain Service: libpq and other clients try their next host only
//! then. No client can retry such a target, so [trials](super::trial) notice its recovery.

use std::collections::{BTreeSet, HashMap};
use std::mem;
use std::sync::Arc;

use agent_data_plane::{GatewayConfig, ServicePortId, Target};
use east_west_gateway_data_path::health::HealthKey;
use east_west_gateway_route::health::Outage;

use super::trial::{Subject, Trial};
use crate::proxy_state::ProxyState;

/// The TCP ports whose connections are known to fail.
#[derive(Debug, Default)]
pub(super) struct Outages {
    ports: BTreeSet<ServicePortId>,
    /// For the ports whose targets have all failed at least once.
    trials: HashMap<HealthKey, Trial>,
}

/// A target whose last connection has failed.
struct FailingTarget {
    key: HealthKey,
    subject: Subject,
    is_certain: bool,
}

impl Outages {
    pub(super) fn contains(&self, port: &ServicePortId) -> bool {
        self.ports.contains(port)
    }

    /// Reads the health of the targets, and starts and stops trials. Returns whether the ports have
    /// changed.
    pub(super) fn update(&mut self, proxy: &Arc<ProxyState>, config: &GatewayConfig) -> bool {
        let outages = proxy.health.outages();
        for (key, trial) in &self.trials {
            if !outages.contains_key(key) {
                trial.report_recovery(proxy);
            }
        }

        let previous_ports = mem::take(&mut self.ports);
        let mut previous_trials = mem::take(&mut self.trials);
        if outages.is_empty() {
            return !previous_ports.is_empty();
        }

        for (port, listener) in &config.egress {
            let targets: Option<Vec<_>> = listener
                .targets()
                .map(|target| FailingTarget::find(&outages, config, port, target))
                .collect();
            let Some(targets) = targets else { continue };

            let mut is_certain = true;
            for target in targets {
                let trial = self.trials.entry(target.key).or_insert_with_key(|key| {
                    let running = previous_trials.remove(key);
                    running
                        .filter(|trial| trial.subject == target.subject)
                        .unwrap_or_else(|| Trial::start(proxy, key.clone(), target.subject))
                });
                is_certain &= target.is_certain && trial.confirms_outage();
            }

            if is_certain {
                self.ports.insert(port.clone());
            }
        }

        self.ports != previous_ports
    }
}

impl FailingTarget {
    /// `None` if the target works, or if only a client could notice its recovery.
    fn find(
        outages: &HashMap<HealthKey, Outage>,
        config: &GatewayConfig,
        port: &ServicePortId,
        target: &Target,
    ) -> Option<Self> {
        let whole_address = HealthKey::all_ports(target);
        let mut endpoint_keys = vec![HealthKey::new(Some(port), target)];
        // The address of a local target is that of the endpoint, with or without a proxy.
        if target.cluster == config.trust.cluster {
            endpoint_keys.push(whole_address.clone());
        }

        let endpoints = endpoint_keys.into_iter().filter_map(|key| {
            Some(Self {
                is_certain: outages.get(&key)?.is_certain_for_endpoint(),
                key,
                subject: Subject::endpoint(port, target),
            })
        });

        let is_probed = config
            .peers
            .get(&target.cluster)
            .is_some_and(|gateways| gateways.contains(&target.address));
        let gateway = match outages.get(&whole_address) {
            Some(outage) if is_probed => Some(Self {
                key: whole_address,
                subject: Subject::gateway(target),
                is_certain: outage.is_certain_for_gateway(),
            }),
            _ => None,
        };

        endpoints
            .chain(gateway)
            .max_by_key(|failing| failing.is_certain)
    }
}
