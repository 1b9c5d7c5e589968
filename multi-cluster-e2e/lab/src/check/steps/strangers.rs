//! The gateway rejects clients without a certificate, and clients whose certificate was not issued
//! by the CA of their trust domain, even if it contains a valid identity.

use anyhow::{Context, ensure};

use crate::ca;
use crate::check::context::{CheckContext, EAST, WEST};
use crate::client::mtls::{CallOutcome, Refusal};

pub(in crate::check) async fn run(context: &CheckContext) -> anyhow::Result<String> {
    let client = context.east_gateway_client().await?;
    let id = client.id().context("the client has no certificate")?;

    let outcome = context
        .call_west_gateway(&client.without_certificate(), "echo")
        .await?;
    expect_alert(
        &outcome,
        "CertificateRequired",
        "a client without a certificate",
    )?;

    let wrong_ca = ca::issue(&ca::new_ca(id.trust_domain())?, &id)?;
    let outcome = context
        .call_west_gateway(&client.with_identity(wrong_ca), "echo")
        .await?;
    expect_alert(
        &outcome,
        "UnknownCA",
        &format!("a certificate for {id} from an unknown CA"),
    )?;

    let unknown_domain = ca::issue(
        &ca::new_ca(&"elsewhere".parse()?)?,
        &"spiffe://elsewhere/isthmus/gateway".parse()?,
    )?;
    let outcome = context
        .call_west_gateway(&client.with_identity(unknown_domain), "echo")
        .await?;
    expect_alert(
        &outcome,
        "UnknownCA",
        "a certificate of an unknown trust domain",
    )?;

    let other_cluster = ca::forge(&context.ca_of(WEST)?, &id)?;
    let outcome = context
        .call_west_gateway(&client.with_identity(other_cluster), "echo")
        .await?;
    expect_alert(
        &outcome,
        "UnknownCA",
        &format!("a certificate for {id} from the CA of {WEST}"),
    )?;
    Ok(format!(
        "the gateway of {WEST} rejects clients without a certificate (TLS alert CertificateRequired), and certificates from \
         an unknown CA, from an unknown trust domain, or for {EAST}'s gateway from {WEST}'s CA (TLS alert UnknownCA)"
    ))
}

fn expect_alert(outcome: &CallOutcome, alert: &str, client: &str) -> anyhow::Result<()> {
    let expected = Err(Refusal::Alert(alert.to_owned()));
    ensure!(
        outcome.answer == expected,
        "{client} must be rejected with the TLS alert {alert}, but the result was {:?}",
        outcome.answer
    );
    Ok(())
}
