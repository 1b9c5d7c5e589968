//! The verdicts of the checks `webhook`, `sidecar`, `ambient` and `socket-lb`.

use std::net::SocketAddr;

use super::{UNTIL_TIMEOUT, Verdict, detail};
use crate::kubernetes::{ContainerStatus, Pod};
use crate::setup::abbreviate;
use crate::setup::checks::Check;
use crate::verbs::probe::Connection;

/// A new namespace gets its service account, and a new agent registers its certificate.
const ADMISSION_SECONDS: u64 = 20;
/// A proxy on a busy node gets its configuration, or a registry recovers.
const START_SECONDS: u64 = 45;
/// What `nft` prints if the kernel lacks nftables, or a part of it.
const NFT_ERRORS: [&str; 3] = [
    "Could not process rule",
    "Unable to initialize Netlink socket",
    "cache initialization failed",
];

pub(crate) fn without_namespace(cluster: &str, error: &str) -> Verdict {
    Verdict::inconclusive(
        format!(
            "the probes with a proxy cannot have a namespace in {cluster}: {}",
            detail(error)
        ),
        "run isthmus check --connectivity with the permission to create namespaces",
        0,
    )
}

/// `rejection` is the response to the dry run of a pod that the agent rejects.
pub(crate) fn webhook(cluster: &str, port: &str, rejection: Option<&str>) -> Verdict {
    match rejection {
        Some(error) if error.contains(".isthmus.dev\" denied the request") => Verdict::PASSED,
        Some(error) => failed_webhook(cluster, port, error).unwrap_or_else(|| {
            let problem = format!(
                "{cluster} rejects a pod before it calls the webhook: {}",
                detail(error)
            );

            Verdict::inconclusive(
                problem,
                "allow pods in the namespaces isthmus-probe-*",
                ADMISSION_SECONDS,
            )
        }),
        None => not_injected(cluster),
    }
}

fn not_injected(cluster: &str) -> Verdict {
    Verdict::failed(
        format!("the API server of {cluster} does not call the webhook, so pods get no proxy"),
        "compare the MutatingWebhookConfiguration isthmus-sidecars with that of the chart",
        ADMISSION_SECONDS,
    )
}

fn failed_webhook(cluster: &str, port: &str, error: &str) -> Option<Verdict> {
    let (_, call) = error.split_once("failed calling webhook \"")?;
    let (name, cause) = call.split_once("\": ")?;
    if !name.ends_with(".isthmus.dev") {
        return None;
    }

    let next = if cause.contains("no endpoints available") || cause.contains("x509") {
        "read the log of the agent: it must be ready, and it sets the certificate of the webhook"
            .to_owned()
    } else if cause.contains("Address is not allowed") {
        "the control plane has no route to pods: set agent.hostNetwork=true".to_owned()
    } else {
        let other = if port == "10250" {
            ""
        } else {
            ", such as 10250"
        };
        format!(
            "let the control plane reach the pods of the agent at TCP port {port}, or set sidecars.webhookPort to a port that the firewall allows{other}; if it has no route to pods, set agent.hostNetwork=true"
        )
    };

    let problem = format!(
        "the API server of {cluster} cannot call the webhook: {}",
        detail(cause)
    );
    Some(Verdict::failed(problem, next, ADMISSION_SECONDS))
}

/// A pod that should start with a proxy.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Start<'a> {
    pub(crate) cluster: &'a str,
    /// `Sidecar` or `Ambient`.
    pub(crate) check: Check,
    pub(crate) webhook_port: &'a str,
    pub(crate) pod: Option<&'a Pod>,
    /// The last warning of Kubernetes about the pod, or else about its Job.
    pub(crate) warning: &'a str,
    /// The logs of the [`blocking_container`], and of the component on the node.
    pub(crate) log: &'a str,
}

impl Start<'_> {
    fn failed(&self, cause: &str, next: &str, patience_seconds: u64) -> Verdict {
        let problem = format!(
            "{} does not start in {}: {}",
            subject(self.check),
            self.cluster,
            detail(cause)
        );
        Verdict::failed(problem, next, patience_seconds)
    }
}

fn subject(check: Check) -> &'static str {
    if check == Check::Sidecar {
        "a pod with a sidecar"
    } else {
        "an ambient pod"
    }
}

/// The status of the first init container that has neither succeeded, nor started as a sidecar.
pub(crate) fn blocking_container(pod: &Pod) -> Option<&ContainerStatus> {
    pod.status
        .init_container_statuses
        .iter()
        .find(|status| !status.ready)
}

pub(crate) fn start(start: &Start<'_>) -> Verdict {
    let Some(pod) = start.pod else {
        return rejected(start);
    };

    if !pod
        .spec
        .init_containers
        .iter()
        .any(|it| it.name.starts_with("isthmus-"))
    {
        return Verdict {
            patience_seconds: 0,
            ..not_injected(start.cluster)
        };
    }

    if pod.is_ready() {
        return Verdict::PASSED;
    }

    if let Some(line) = start
        .log
        .lines()
        .find(|line| NFT_ERRORS.iter().any(|error| line.contains(error)))
    {
        let cause = format!(
            "the kernel of {} rejects the nftables rules: {line}",
            pod.spec.node_name
        );
        let next = "use nodes whose kernel has nftables with NAT; see docs/getting-started/requirements.md. Imports work without sidecars and ambient mode";
        return start.failed(&cause, next, 0);
    }

    let container = blocking_container(pod).cloned().unwrap_or_default();
    if container.state.waiting.reason.contains("Image") {
        return missing_image(start, &container);
    }
    not_ready(start, &container)
}

fn missing_image(start: &Start<'_>, container: &ContainerStatus) -> Verdict {
    let reason = &container.state.waiting.reason;
    let cause = format!(
        "its node cannot get the image {} ({reason})",
        container.image
    );

    let patience = if reason.contains("Never") || reason.contains("Invalid") {
        0
    } else {
        START_SECONDS
    };

    start.failed(
        &cause,
        "set sidecars.image, image.repository or image.pullSecrets",
        patience,
    )
}

fn not_ready(start: &Start<'_>, container: &ContainerStatus) -> Verdict {
    let Start { warning, log, .. } = *start;
    let name = &container.name;

    let has_run = container.state.running.is_some() || container.restart_count > 0;
    if !has_run {
        let cause = if warning.is_empty() {
            "its containers have not started"
        } else {
            warning
        };
        return start.failed(cause, "remove the cause, or allow more time", UNTIL_TIMEOUT);
    }

    let is_problem = |line: &&str| {
        ["error", "warn", "critical"]
            .iter()
            .any(|it| line.to_lowercase().contains(it))
    };

    let next = match start.check {
        Check::Sidecar => {
            "let pods reach the agent at TCP port 15012; with sidecars.capture=node, read the log of isthmus-capture"
        }
        _ => "isthmus check shows the self-test of each node proxy",
    };

    let cause = format!(
        "its container {name} is not ready. {}",
        log.lines().rfind(is_problem).unwrap_or(warning)
    );
    start.failed(&cause, next, START_SECONDS)
}

fn rejected(
    &Start {
        cluster,
        check,
        webhook_port,
        warning,
        ..
    }: &Start<'_>,
) -> Verdict {
    if let Some(verdict) = failed_webhook(cluster, webhook_port, warning) {
        return verdict;
    }

    let has = |text| warning.contains(text);
    let (next, patience) = if warning.is_empty() {
        let problem = format!(
            "the Job controller of {cluster} has not created {}",
            subject(check)
        );
        return Verdict::failed(problem, "check the controller manager", UNTIL_TIMEOUT);
    } else if has("isthmus-capture") || has("NET_ADMIN") {
        (
            "set sidecars.capture=node, so that pods need no privileges",
            0,
        )
    } else if has("usage per Container") || has("usage per Pod") || has("exceeded quota") {
        (
            "set sidecars.resources to amounts that the LimitRange or the quota allows",
            0,
        )
    } else {
        (
            "allow the containers of Isthmus in this policy; see docs/operations/platforms.md",
            ADMISSION_SECONDS,
        )
    };

    let problem = format!(
        "a new namespace of {cluster} rejects {}: {}",
        subject(check),
        detail(warning)
    );
    Verdict::failed(problem, next, patience)
}

/// A request through a proxy has failed. `rules` are the mesh-wide resources that can explain it.
pub(crate) fn failed_call(cluster: &str, check: Check, error: &str, rules: &[String]) -> Verdict {
    let problem = format!(
        "{} in {cluster} cannot call a Service of the system namespace: {error}",
        subject(check)
    );

    if rules.is_empty() {
        let next = "allow connections between namespaces in the network policies of the cluster, and run isthmus proxy status";
        return Verdict::failed(problem, next, ADMISSION_SECONDS);
    }

    let next = format!(
        "these resources apply to all sidecars, and can be the cause: {}",
        abbreviate(rules)
    );
    Verdict::inconclusive(problem, next, ADMISSION_SECONDS)
}

/// `connection` goes from a pod to `service`.
pub(crate) fn socket_lb(cluster: &str, service: SocketAddr, connection: &Connection) -> Verdict {
    match (connection.destination, &connection.attempt.error) {
        (Some(destination), _) if destination == service => Verdict::PASSED,
        (Some(destination), _) => Verdict::failed(
            format!(
                "a socket load balancer in {cluster} replaces the Service address {service} by {destination} before a proxy sees it, so routes do not apply and clients lose their identity"
            ),
            "with Cilium, set socketLB.hostNamespaceOnly=true; with Calico, set bpfConnectTimeLoadBalancing=Disabled and bpfHostNetworkedNATWithoutCTLB=Enabled in the FelixConfiguration",
            0,
        ),
        (None, Some(error)) => Verdict::inconclusive(
            format!("a pod in {cluster} cannot connect to the agent at {service}: {error}"),
            "let pods reach the agent at this port",
            0,
        ),
        (None, None) => Verdict::inconclusive(
            format!("the probe in {cluster} does not report the destination of its socket"),
            "check that pods can read /proc/net/tcp",
            0,
        ),
    }
}
