//! Runs the commands of the guide about sidecars, and checks mTLS between them and the identity of the caller.

use std::time::Duration;

use anyhow::{Context, ensure};
use tokio::process::Command;

use super::{held, ingress, routing};
use crate::binaries::Binaries;
use crate::kind::caller::PodAccess;
use crate::kind::context::{CHANGE_TIMEOUT, EAST, KindContext, WEST, host};
use crate::wait::{Condition, wait_until};

const GUIDE: &str = include_str!("../../../../../docs/guides/sidecars.md");
const SECURITY_GUIDE: &str = include_str!("../../../../../docs/guides/security.md");
const MORE_PODS: &str = include_str!("sidecars.yaml");
const RESTRICTED_POD: &str = include_str!("sidecar_restricted.yaml");
/// Without a pause, `kubectl` takes a whole core from the pods that it waits for.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// What the target sees of the client.
const CLIENT: &str = "URI=spiffe://east.lab/ns/shop/sa/client";

pub(in crate::kind) async fn run(context: &KindContext) -> anyhow::Result<String> {
    let result = check(context).await;
    kubectl(context, "delete namespace shop --ignore-not-found --wait=false").await?;
    result
}

async fn check(context: &KindContext) -> anyhow::Result<String> {
    let mut blocks = commands(GUIDE);
    let mut next = || blocks.next().context("the guide has too few commands");
    run_commands(context, next()?).await.context("adding sidecars")?;
    run_commands(context, next()?).await.context("showing the caller")?;
    routing::check(context).await.context("routing requests")?;
    ingress::check(context).await.context("letting clients in")?;

    context.lab.apply(EAST, MORE_PODS).await?;
    held::is_open(context).await?;
    let events = || async {
        let events = kubectl(context, "-n shop get events").await?;
        let is_reported = events.contains("NoSidecar") && events.contains("hostNetwork");
        Ok(if is_reported { Condition::Met(()) } else { Condition::NotMet(events) })
    };
    wait_until("an Event about the pod that gets no sidecar", CHANGE_TIMEOUT, events).await?;
    kubectl(context, "-n shop wait --timeout=90s --for=condition=Complete job/job").await?;
    // The identity is the same whether the protocol of the port is declared or detected.
    for port in [80, 81] {
        let answer = from_sidecar(context, &format!("http://web.shop:{port}/")).await?;
        ensure!(answer.contains(CLIENT), "port {port}: the target does not see {CLIENT}: {answer}");
    }
    from_sidecar(context, "http://web.shop:82/").await?;
    let remote = from_sidecar(context, &format!("http://{}/", host("echo"))).await?;
    ensure!(remote.contains(&format!("\"cluster\":\"{WEST}\"")), "{WEST} did not answer: {remote}");
    encrypted_on_the_wire(context).await?;

    run_commands(context, next()?).await.context("requiring mTLS")?;
    refuses_plain_text(context).await?;
    kubectl(context, "-n isthmus-system scale deployment/isthmus-agent --replicas=0").await?;
    let without_agent = without_agent(context).await;
    kubectl(context, "-n isthmus-system scale deployment/isthmus-agent --replicas=2").await?;
    kubectl(context, "-n isthmus-system rollout status deployment/isthmus-agent --timeout=90s").await?;
    without_agent?;
    held::closed_after_revocation(context).await?;
    kubectl(context, "-n shop delete pod held --now").await?;
    context.lab.apply(EAST, MORE_PODS).await?;
    held::is_open(context).await?;
    // The sidecar has the policy shortly after the command that creates it.
    repeat_commands(context, next()?).await.context("applying authorization policies")?;
    held::is_closed(context, "the connection of a client that a policy refuses").await?;
    security_guide(context).await.context("security policy")?;
    let restricted = without_privileges(context).await;
    let delete = "-n demo delete pod,service restricted --ignore-not-found --wait=false";
    context.lab.kubectl(WEST, &delete.split(' ').collect::<Vec<_>>()).await?;
    restricted?;
    Ok(format!(
        "the commands of the guides work; a Job and an init container used the network; requests between sidecars are \
         encrypted, and the target sees {CLIENT}; with STRICT, a client without a sidecar is refused, and probes pass; \
         pods without a sidecar can be created while no agent runs; a connection stays open until its client is revoked, or refused by a new policy; in {WEST}, pods with a sidecar need no privileges"
    ))
}

/// Runs the guide about security, whose first steps have been done.
async fn security_guide(context: &KindContext) -> anyhow::Result<()> {
    for commands in commands(SECURITY_GUIDE) {
        // The sidecar has a policy shortly after the command that creates it.
        repeat_commands(context, commands).await?;
    }
    run_commands(
        context,
        "kubectl delete -f deploy/kind/samples/egress.yaml
        kubectl -n shop delete authorizationpolicies,requestauthentications,ratelimitpolicies --all",
    )
    .await
}

/// The commands of a guide. They are in blocks without a language.
pub(super) fn commands(guide: &str) -> impl Iterator<Item = &str> {
    guide.split("```").skip(1).step_by(2).filter(|block| block.starts_with('\n'))
}

/// Runs commands of the guide for the cluster `east`, in the directory of the repository.
pub(super) async fn run_commands(context: &KindContext, commands: &str) -> anyhow::Result<()> {
    let kubeconfig = std::path::absolute(&context.lab.kubeconfig)?;
    // It is in `.kind` of the repository.
    let repository = kubeconfig.ancestors().nth(2).context("the lab has no directory")?;
    let programs = context.lab.kubectl.parent().context("kubectl has no directory")?.display();
    let isthmus = Binaries::locate()?.program("isthmus")?;
    let (kubectl, kubeconfig, isthmus) =
        (context.lab.kubectl.display(), kubeconfig.display(), isthmus.display());
    let script = format!(
        "set -e\nkubectl() {{ '{kubectl}' --kubeconfig '{kubeconfig}' --context kind-{EAST} \"$@\"; }}\n\
         isthmus() {{ KUBECONFIG='{kubeconfig}' PATH=\"{programs}:$PATH\" '{isthmus}' \"$@\" --context kind-{EAST}; }}\n{commands}"
    );
    let mut shell = Command::new("sh");
    shell.args(["-c", &script]).current_dir(repository).kill_on_drop(true);
    let output = shell.output().await?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    ensure!(output.status.success(), "{commands}\n{}\n{}", text(&output.stdout), text(&output.stderr));
    Ok(())
}

/// Runs commands of a guide until they succeed.
pub(super) async fn repeat_commands(context: &KindContext, commands: &str) -> anyhow::Result<()> {
    let succeeds = || async {
        Ok(match run_commands(context, commands).await {
            Ok(()) => Condition::Met(()),
            Err(error) => {
                tokio::time::sleep(RETRY_PAUSE).await;
                Condition::NotMet(format!("{error:#}"))
            }
        })
    };
    wait_until("the commands of the guide to succeed", CHANGE_TIMEOUT, succeeds).await?;
    Ok(())
}

/// A request from the pod with a sidecar.
async fn from_sidecar(context: &KindContext, url: &str) -> anyhow::Result<String> {
    kubectl(context, &format!("-n shop exec deploy/client -c client -- curl -sS --fail -m 5 {url}")).await
}

/// Runs `kubectl` for the cluster `east`. No argument may contain a space.
pub(super) async fn kubectl(context: &KindContext, arguments: &str) -> anyhow::Result<String> {
    context.lab.kubectl(EAST, &arguments.split(' ').collect::<Vec<_>>()).await
}

/// Compares a request from a pod with a sidecar to one without.
async fn encrypted_on_the_wire(context: &KindContext) -> anyhow::Result<()> {
    let packets = || async { kubectl(context, "-n shop logs packets").await };
    let shows = async |text: &str| {
        let poll = || async {
            let log = packets().await.unwrap_or_else(|error| error.to_string());
            Ok(if log.contains(text) { Condition::Met(()) } else { Condition::NotMet(log) })
        };
        wait_until(&format!("{text} in the packets of {EAST}"), CHANGE_TIMEOUT, poll).await
    };
    shows("listening").await?;
    // Without the response, which `kubectl exec` would send over the node's loopback interface.
    from_sidecar(context, "-o /dev/null http://web.shop/text-with-sidecar").await?;
    context.lab.curl(EAST, PodAccess::Exec, "http://web.shop/text-without-sidecar", 1).await?;
    shows("seen: text-without-sidecar").await?;
    let log = packets().await?;
    ensure!(!log.contains("seen: text-with-sidecar"), "the request of the sidecar was not encrypted");
    Ok(())
}

/// Without the webhook, pods that should have a sidecar cannot be created. Others are not affected.
async fn without_agent(context: &KindContext) -> anyhow::Result<()> {
    let create = async |namespace: &str| {
        kubectl(context, &format!("-n {namespace} run new --image=none --dry-run=server")).await
    };
    let refused = || async {
        Ok(match create("shop").await {
            Ok(created) => Condition::NotMet(created),
            Err(error) if format!("{error:#}").contains("isthmus.dev") => Condition::Met(()),
            Err(error) => Condition::NotMet(format!("{error:#}")),
        })
    };
    wait_until("a pod without a sidecar to be refused", CHANGE_TIMEOUT, refused).await?;
    create("default").await?;
    Ok(())
}

/// In `west`, a program on each node redirects connections, so pods need no capability.
async fn without_privileges(context: &KindContext) -> anyhow::Result<()> {
    context.lab.apply(WEST, RESTRICTED_POD).await?;
    let kubectl =
        async |arguments: &str| context.lab.kubectl(WEST, &arguments.split(' ').collect::<Vec<_>>()).await;
    kubectl("-n demo wait --timeout=90s --for=condition=Ready pod/restricted").await?;
    let call = "-n demo exec restricted -c app -- curl -sS --fail -m 5 http://restricted.demo/";
    let (answer, expected) = (kubectl(call).await?, "URI=spiffe://west.lab/ns/demo/sa/default");
    ensure!(answer.contains(expected), "the target does not see {expected}: {answer}");
    Ok(())
}

/// Waits until a client without a sidecar is refused. Probes continue to pass.
async fn refuses_plain_text(context: &KindContext) -> anyhow::Result<()> {
    let plain = || async {
        let calls = context.lab.curl(EAST, PodAccess::Exec, "http://web.shop/", 1).await?;
        let answer = calls.into_iter().next().context("no call")?.answer;
        Ok(match answer {
            Ok(answer) => Condition::NotMet(format!("answered by {}", answer.service)),
            Err(_refused) => Condition::Met(()),
        })
    };
    wait_until("a client without a sidecar to be refused", CHANGE_TIMEOUT, plain).await?;
    // The headless Service resolves to the address of the pod.
    for url in ["http://web.shop/", "http://pods.shop:8080/"] {
        let answer = from_sidecar(context, url).await?;
        ensure!(answer.contains(CLIENT), "{url}: the target does not see {CLIENT}: {answer}");
    }
    let before = answered_probes(context).await?;
    let probed = || async {
        let more = answered_probes(context).await? - before;
        Ok(if more >= 5 { Condition::Met(()) } else { Condition::NotMet(format!("{more} probes")) })
    };
    wait_until("probes of a pod with mTLS", CHANGE_TIMEOUT, probed).await?;
    // One failed probe would restart the container, or make it unready.
    let state = "jsonpath={.items[*].status.containerStatuses[*].restartCount} {.items[*].status.containerStatuses[*].ready}";
    let state =
        context.lab.kubectl(EAST, &["-n", "shop", "get", "pod", "-l", "app=web", "-o", state]).await?;
    ensure!(state == "0 true", "the probes of a pod with mTLS fail: restarts and readiness are {state}");
    Ok(())
}

/// How many probes of the server have succeeded, as counted by its sidecar.
async fn answered_probes(context: &KindContext) -> anyhow::Result<u64> {
    let stats = "http://127.0.0.1:15000/stats?filter=^http.probe_.*downstream_rq_2xx";
    let stats = kubectl(context, &format!("-n shop exec deploy/web -c web -- curl -sS {stats}")).await?;
    let count = |line: &str| line.rsplit_once(": ").and_then(|(_, count)| count.trim().parse::<u64>().ok());
    Ok(stats.lines().filter_map(count).sum())
}
