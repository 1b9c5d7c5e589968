//! The Envoys follow the routes and policies in the manifests. The denied request passes both
//! Envoys and the east-west gateway.

use anyhow::ensure;

use crate::check::context::{CHANGE_TIMEOUT, CheckContext, EAST, WEST, url};
use crate::client::http::get_through_envoy;
use crate::samples::GUARDED;
use crate::wait::{Condition, wait_until};

const REQUESTS: u32 = 200;

pub(in crate::check) async fn run(context: &CheckContext) -> anyhow::Result<String> {
    let east = context.lab.cluster(EAST)?;
    if east.envoy.is_none() {
        return Ok("skipped: the lab has no Envoy".to_owned());
    }

    let get = |service: &str, path: &str| {
        let url = url(service).replace("/check", path);
        async move { get_through_envoy(east, &url).await }
    };

    let allowed = || async {
        Ok(Condition::from_result(
            get(GUARDED, "/")
                .await
                .and_then(|response| response.backend()),
        ))
    };

    wait_until("an allowed request", CHANGE_TIMEOUT, allowed).await?;

    for (service, path, status, body) in [
        (GUARDED, "/admin", 403, "RBAC: access denied"),
        ("whoami", "/fault", 503, "fault filter abort"),
    ] {
        let response = get(service, path).await?;
        ensure!(
            response.status == status && response.body == body,
            "{service}{path}: {} {}",
            response.status,
            response.body
        );
    }

    let mut canary = 0;
    for _ in 0..REQUESTS {
        canary += u32::from(get("whoami", "/canary").await?.backend()?.cluster == WEST);
    }

    // A share of 25 %, within five standard deviations.
    let result = format!("{canary} of {REQUESTS} requests reached the canary in {WEST}");
    ensure!((20..=80).contains(&canary), "{result}");
    Ok(format!(
        "{result}; a fault was injected; the Envoy of {WEST} denied /admin"
    ))
}
