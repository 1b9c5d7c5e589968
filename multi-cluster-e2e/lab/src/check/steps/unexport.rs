//! After its ServiceExport is removed, a service is unknown to other clusters: its name does not
//! resolve, and the gateway refuses it like one that never existed.

use std::time::Instant;

use anyhow::Context;
use tokio::net::TcpStream;

use crate::check::context::{CHANGE_TIMEOUT, CheckContext, EAST, WEST, visible_refusal};
use crate::samples::ExportTo;
use crate::wait::{Condition, wait_until};

pub(in crate::check) async fn run(context: &CheckContext) -> anyhow::Result<String> {
    let lab = &context.lab;
    let client = context.east_gateway_client().await?;
    let exported = lab.sample_manifest(WEST, "echo")?;
    let vip = context.call("echo").await?.dialed;
    let started = Instant::now();
    lab.save_manifest(WEST, &exported.clone().exported_to(ExportTo::NoCluster))?;
    context.wait_nxdomain("echo").await?;
    let nxdomain_after = started.elapsed().as_millis();

    // The gateway of west gets the change from its own agent, which may be later than the DNS
    // server of east.
    let unknown = context.call_west_gateway(&client, "nosuch").await?;
    let poll = || async {
        let outcome = context.call_west_gateway(&client, "echo").await?;
        let same = visible_refusal(&outcome) == visible_refusal(&unknown);
        Ok(if same {
            Condition::Met(outcome)
        } else {
            Condition::NotMet(format!("{:?}", visible_refusal(&outcome)))
        })
    };
    let what = format!(
        "the gateway of {WEST} to refuse echo like an unknown service, {:?}",
        visible_refusal(&unknown)
    );
    let (refused, _) = wait_until(&what, CHANGE_TIMEOUT, poll).await?;
    let refusal = refused
        .answer
        .err()
        .context("the gateway still accepts requests for echo")?;
    let refused_after = started.elapsed().as_millis();

    // Otherwise, a late gateway of east would answer from its old configuration, and close the
    // listener during the next step.
    let poll = || async {
        Ok(match TcpStream::connect(vip).await {
            Ok(_) => Condition::NotMet("it accepts connections".to_owned()),
            Err(_) => Condition::Met(()),
        })
    };
    let what = format!("the gateway of {EAST} to close {vip}");
    wait_until(&what, CHANGE_TIMEOUT, poll).await?;

    lab.save_manifest(WEST, &exported)?;
    let callable_after = context.wait_callable("echo", CHANGE_TIMEOUT).await?;
    Ok(format!(
        "after the ServiceExport of echo was removed, its name returned NXDOMAIN in {EAST} within {nxdomain_after} ms, and \
         the gateway of {WEST} refused it with {refusal} within {refused_after} ms; exported again, it answered after {} ms",
        callable_after.as_millis()
    ))
}
