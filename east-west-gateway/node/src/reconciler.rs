//! Keeps the rules of all pods in line with the configuration.
//!
//! Only a pod that the agent lists outside of ambient mode is released. The rules of a missing pod
//! stay, and refuse its connections.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_ambient::PodConfig;
use agent_inject::ambient::rules::ProbeSecret;
use federation_kit::exit::{Exit, Failure, OrExit};
use federation_kit::netns::Network;
use federation_kit::readiness::ReadinessGate;
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use crate::config::KubernetesConfig;
use crate::datagram_filter::DatagramFilter;
use crate::ownership::Ownership;
use crate::probes::ProbeKey;
use crate::sandbox::Sandbox;
use crate::self_test;
use crate::setup::{PodUid, Preparation, Request, Setup};
use crate::state::Node;

/// Time between two passes without an update. They find new network namespaces, and the end of a
/// newer process.
const INTERVAL: Duration = Duration::from_secs(1);
/// Time until a failed self-test runs again.
const RETEST: Duration = Duration::from_secs(5);

type Pods = BTreeMap<String, Arc<PodConfig>>;
/// The `namespace/name` of a pod, and whether its rules were written.
type PodResult<'a> = (&'a str, io::Result<()>);

#[derive(Debug)]
pub(crate) struct Reconciler {
    node: Arc<Node>,
    setup: Setup,
    ownership: Ownership,
    lock_dir: PathBuf,
    /// The last self-test of the kernel, and its result.
    tested: Option<(Instant, Result<(), String>)>,

    plugin_failure: Option<String>,
    /// By the UID of the pod.
    sandboxes: BTreeMap<String, Sandbox>,
    /// The pods with a sidecar, by their UID.
    filters: BTreeMap<String, DatagramFilter>,
    /// Whether another process may have written the rules of the node.
    is_takeover: bool,
    ready: Option<ReadinessGate>,
}

impl Reconciler {
    pub(crate) fn new(
        node: Arc<Node>,
        settings: &KubernetesConfig,
        ready: ReadinessGate,
    ) -> Result<Self, Failure> {
        let setup = Setup::new(settings)?;
        let ownership = Ownership::open(&settings.lock_dir)
            .map_err(|error| format!("{}: {error}", settings.lock_dir.display()))
            .or_exit(Exit::Io)?;

        Ok(Self {
            node,
            setup,
            ownership,
            lock_dir: settings.lock_dir.clone(),
            tested: None,
            plugin_failure: None,
            sandboxes: BTreeMap::new(),
            filters: BTreeMap::new(),
            is_takeover: true,
            ready: Some(ready),
        })
    }

    /// Returns only after a panic, or when the process stops.
    pub(crate) async fn run(mut self, mut configured: watch::Receiver<bool>) -> io::Result<()> {
        while configured
            .wait_for(|is_configured| *is_configured)
            .await
            .is_ok()
        {
            self = spawn_blocking(move || {
                self.pass();
                self
            })
            .await?;
            let _elapsed = tokio::time::timeout(INTERVAL, configured.changed()).await;
        }

        Ok(())
    }

    fn pass(&mut self) {
        // Before the first turn, so that a previous process keeps the pods.
        if let Err(cause) = self.test_kernel() {
            return self.report_self_test(Some(format!("no pod can join ambient mode: {cause}")));
        }

        let pods = self.node.config.borrow().pods.clone();
        self.sandboxes.retain(|uid, _| pods.contains_key(uid));
        self.filters.retain(|uid, _| pods.contains_key(uid));
        let mut results = Vec::new();
        let of_node = self.write_rules(&pods, &mut results).err();
        self.report_self_test(self.plugin_failure.clone());

        if of_node.is_none() && !fails_all_namespaces(&results) {
            self.ready = None;
        }

        let of_pod = || {
            results
                .iter()
                .find_map(|(pod, result)| Some(format!("pod {pod}: {}", result.as_ref().err()?)))
        };

        let problem = of_node
            .or_else(of_pod)
            .or_else(|| pods.values().find_map(|pod| pod.waypoint_problem()));
        let redirected = self
            .sandboxes
            .iter()
            .filter_map(|(uid, sandbox)| Some((uid.clone(), sandbox.is_redirected()?)));

        self.node.report(|report| {
            if problem.is_some() && problem != report.problem {
                tracing::error!(error = problem, "cannot serve all pods");
            }
            report.redirected = redirected.collect();
            report.problem = problem;
        });
    }

    fn test_kernel(&mut self) -> Result<(), String> {
        self.tested
            .take_if(|(at, result)| result.is_err() && at.elapsed() >= RETEST);
        self.tested
            .get_or_insert_with(|| (Instant::now(), self_test::run()))
            .1
            .clone()
    }

    fn report_self_test(&self, failure: Option<String>) {
        self.node.report(|report| {
            if failure.is_some() && failure != report.self_test_failure {
                tracing::error!(
                    error = failure,
                    "the self-test of the node failed, retrying"
                );
            }
            report.self_test_failure = failure;
        });
    }

    /// Returns the first error of the node, after it has tried all pods.
    fn write_rules<'a>(
        &mut self,
        pods: &'a Pods,
        results: &mut Vec<PodResult<'a>>,
    ) -> Result<(), String> {
        // Before the first turn, so that a previous process keeps the pods.
        if self.ready.is_some() {
            self.setup.call(Request::Ping)?;
        }

        let turn = self
            .ownership
            .turn()
            .map_err(|error| format!("lock_dir: {error}"))?;
        if turn.as_ref().is_none_or(|turn| turn.is_takeover) {
            self.sandboxes.values_mut().for_each(Sandbox::forget_rules);
            self.filters
                .values_mut()
                .for_each(DatagramFilter::forget_rules);
            self.is_takeover = true;
            self.plugin_failure = None;
        }
        let Some(_turn) = turn else { return Ok(()) };
        let key = ProbeKey::load(&self.lock_dir).map_err(|error| format!("lock_dir: {error}"))?;

        // The known pods keep their rules up to date while the other process is down.
        let result = self
            .locate(pods)
            .and_then(|running| self.prepare(pods, &running, &key));

        let federation = self.node.config.borrow().federation.clone();
        for (uid, pod) in pods {
            if let Some(sandbox) = self.sandboxes.get_mut(uid) {
                results.push((&pod.name, sandbox.reconcile(&self.node, pod, &key)));
            } else if let Some(filter) = self.filters.get_mut(uid)
                && let Some(federation) = &federation
            {
                results.push((&pod.name, filter.reconcile(pod, federation)));
            }
        }

        result
    }

    /// Follows the network namespaces of the pods, and returns the pods that have a process. Without
    /// a pause process, as with CRI-O, a pod has none between two containers.
    fn locate(&mut self, pods: &Pods) -> Result<BTreeSet<String>, String> {
        let wanted = valid_uids(pods, |uid, pod| {
            self.sandboxes.contains_key(uid) || needs_sandbox(pod) || pod.datagram_policy.is_some()
        });

        let response = self.setup.call(Request::Locate(wanted))?;
        let mut running = BTreeSet::new();

        for (PodUid(uid), descriptor) in response.located.into_iter().zip(response.descriptors) {
            let network =
                Network::from_descriptor(descriptor).map_err(|error| error.to_string())?;
            if let Some(sandbox) = self.sandboxes.get_mut(&uid) {
                sandbox.follow(network);
            } else if pods.get(&uid).is_some_and(|pod| needs_sandbox(pod)) {
                self.sandboxes.insert(uid.clone(), Sandbox::new(network));
            } else if let Some(filter) = self.filters.get_mut(&uid) {
                filter.follow(network);
            } else {
                self.filters
                    .insert(uid.clone(), DatagramFilter::new(network));
            }
            running.insert(uid);
        }

        Ok(running)
    }

    fn prepare(
        &mut self,
        pods: &Pods,
        running: &BTreeSet<String>,
        key: &ProbeKey,
    ) -> Result<(), String> {
        let response = self.setup.call(Request::Prepare(Preparation {
            held: valid_uids(pods, |_, pod| {
                pod.member.is_some() && !pod.network.waits_for_rules
            }),
            probed: probe_secrets(pods, running, key),
            is_takeover: self.is_takeover,
        }))?;
        self.is_takeover = false;

        // Pods also join without the plugin. Otherwise, they would lack their policies always, and
        // not only briefly after a reboot.
        self.plugin_failure = response.plugin_failure.map(|cause| {
            format!(
                "the CNI plugin cannot hold pods without the init container after a reboot: {cause}"
            )
        });

        response
            .rules_failure
            .map_or(Ok(()), |error| Err(format!("node: {error}")))
    }
}

/// Without the address of a pod, clients would not know that it accepts mTLS.
fn needs_sandbox(pod: &PodConfig) -> bool {
    !pod.addresses.is_empty()
        && (pod.member.is_some() || pod.network.waits_for_rules || pod.network.is_redirected())
}

fn valid_uids(pods: &Pods, selects: impl Fn(&str, &PodConfig) -> bool) -> BTreeSet<PodUid> {
    pods.iter()
        .filter(|(uid, pod)| selects(uid, pod))
        .filter_map(|(uid, _)| uid.clone().try_into().ok())
        .collect()
}

fn probe_secrets(
    pods: &Pods,
    running: &BTreeSet<String>,
    key: &ProbeKey,
) -> BTreeMap<IpAddr, ProbeSecret> {
    let mut members: Vec<_> = pods
        .iter()
        .filter(|(_, pod)| pod.member.is_some() || pod.network.is_redirected())
        .filter(|(_, pod)| !pod.network.probe_ports.is_empty())
        .collect();

    // The status of a stopped pod can still have the address of a running one, which must replace
    // it in the map.
    members.sort_by_key(|(uid, _)| running.contains(*uid));

    let mut probed = BTreeMap::new();
    for (_, pod) in members {
        probed.extend(
            pod.addresses
                .iter()
                .map(|address| (*address, key.secret(pod))),
        );
    }
    probed
}

/// Whether the proxy is at fault, so that its rollout must stop. The pods of one namespace cannot
/// stop it.
fn fails_all_namespaces(results: &[PodResult<'_>]) -> bool {
    let namespaces: BTreeSet<_> = results
        .iter()
        .map(|(pod, _)| pod.split('/').next())
        .collect();
    namespaces.len() > 1 && results.iter().all(|(_, result)| result.is_err())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failing_pods_of_one_namespace_do_not_stop_a_rollout() {
        let failed = |pod| (pod, Err(io::Error::other("nft")));
        assert!(!fails_all_namespaces(&[failed("team/a"), failed("team/b")]));
        assert!(!fails_all_namespaces(&[
            failed("team/a"),
            ("shop/a", Ok(()))
        ]));
        assert!(fails_all_namespaces(&[failed("team/a"), failed("shop/a")]));
    }
}
