//! The pod `held`, a client that keeps one connection and sends nothing.

use anyhow::ensure;

use super::sidecars::{kubectl, run_commands};
use crate::kind::context::{CHANGE_TIMEOUT, KindContext};
use crate::wait::{Condition, wait_until};

/// A connection outlives all changes until the identity of its client is revoked.
pub(super) async fn closed_after_revocation(context: &KindContext) -> anyhow::Result<()> {
    let phase = || kubectl(context, "-n shop get pod held -o jsonpath={.status.phase}");
    let log = kubectl(context, "-n shop logs held -c held").await?;
    let phase_before = phase().await?;
    ensure!(
        log.trim() == "connected" && phase_before == "Running",
        "a connection was closed: {phase_before}, {log}"
    );
    let revoke = ".kind/isthmus trust revoke spiffe://east.lab/ns/shop/sa/held";
    run_commands(context, revoke).await?;
    is_closed(context, "the connection of a revoked identity").await?;
    run_commands(context, &format!("{revoke} --lift")).await
}

/// Waits until the server has the connection of the pod `held`.
pub(super) async fn is_open(context: &KindContext) -> anyhow::Result<()> {
    kubectl(context, "-n shop wait --timeout=90s --for=condition=Ready pod/held").await?;
    let stats = "http://127.0.0.1:15000/stats?filter=web_82.ssl.handshake";
    let open = || async {
        let handshakes = kubectl(context, &format!("-n shop exec held -c held -- curl -sS {stats}")).await?;
        Ok(if handshakes.trim_end().ends_with(": 1") {
            Condition::Met(())
        } else {
            Condition::NotMet(handshakes)
        })
    };
    wait_until("a connection to port 82", CHANGE_TIMEOUT, open).await.map(drop)
}

/// The pod `held` ends with its connection.
pub(super) async fn is_closed(context: &KindContext, what: &str) -> anyhow::Result<()> {
    let closed = || async {
        let phase = kubectl(context, "-n shop get pod held -o jsonpath={.status.phase}").await?;
        Ok(if phase == "Succeeded" { Condition::Met(()) } else { Condition::NotMet(phase) })
    };
    wait_until(&format!("{what} to be closed"), CHANGE_TIMEOUT, closed).await.map(drop)
}
