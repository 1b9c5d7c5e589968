//! A cluster cannot tell a service that is not exported to it from one that does not exist, neither
//! by DNS nor at the gateway.

use anyhow::{Context, ensure};

use crate::check::context::{
    CHANGE_TIMEOUT, CheckContext, EAST, SOUTH, WEST, host, sni, visible_refusal,
};
use crate::wait::{Condition, wait_until};

/// A service that does not exist, one that is not exported, and one that is exported only to
/// `south`.
const HIDDEN: [&str; 3] = ["nosuch", "private", "reports"];

pub(in crate::check) async fn run(context: &CheckContext) -> anyhow::Result<String> {
    let lab = &context.lab;
    for service in HIDDEN {
        let answer = lab.dig(EAST, &host(service), "A").await?;
        ensure!(
            answer.is_nxdomain(),
            "{service} must not resolve in {EAST}, but does: {}",
            answer.brief()
        );
    }
    let allowed = lab.dig(SOUTH, &host("reports"), "A").await?;
    ensure!(
        !allowed.addresses().is_empty(),
        "reports is exported to {SOUTH}, but does not resolve there: {}",
        allowed.brief()
    );

    let client = context.east_gateway_client().await?;
    let exported = context.call_west_gateway(&client, "echo").await?;
    let accepted = exported
        .answer
        .as_ref()
        .is_ok_and(|text| text.starts_with("HTTP/1.1 200"));
    ensure!(
        accepted,
        "the gateway of {WEST} must accept a request for echo, but returned {:?}",
        exported.answer
    );

    let counted_before = context.refusals_by_west().await?;
    let mut refusals = Vec::new();
    for service in HIDDEN {
        let outcome = context.call_west_gateway(&client, service).await?;
        ensure!(
            outcome.answer.is_err(),
            "{} must be refused, but returned {:?}",
            sni(service),
            outcome.answer
        );
        refusals.push(outcome);
    }
    let first = refusals.first().context("no request was refused")?;
    for (service, refusal) in HIDDEN.iter().zip(&refusals) {
        ensure!(
            visible_refusal(refusal) == visible_refusal(first),
            "the refusal of {service} differs from that of a service that does not exist: {:?} and {:?}",
            visible_refusal(refusal),
            visible_refusal(first)
        );
    }
    // The gateway counts a refusal when the connection has ended, which the client may notice
    // first.
    let poll = || async {
        let counted = context.refusals_by_west().await? - counted_before;
        Ok(if counted >= 3.0 {
            Condition::Met(())
        } else {
            Condition::NotMet(format!("{counted}"))
        })
    };
    wait_until(
        &format!("the gateway of {WEST} to count 3 refusals"),
        CHANGE_TIMEOUT,
        poll,
    )
    .await?;
    let refusal = first
        .answer
        .as_ref()
        .err()
        .context("the request was not refused")?;
    Ok(format!(
        "services that do not exist, are not exported, or are exported only to {SOUTH} all return NXDOMAIN in {EAST}, and \
         the gateway of {WEST} refuses them in the same way, with {refusal}"
    ))
}
