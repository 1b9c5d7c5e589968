//! Keeps a port of this machine forwarded to the dashboard of a server in a cluster.

use std::net::Ipv4Addr;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::watch;

use super::{DashboardLink, Location, browser, locate, proxy};
use crate::arguments::{ConnectionArgs, DashboardArgs, Format};
use crate::failure::{Failure, Kind};
use crate::kubectl::ForwardedPort;
use crate::output::{format_age, note, print};
use crate::setup::Progress;

/// The time for a replaced pod to start.
const RECONNECT_SECONDS: u64 = 120;
/// Limits the attempts if `kubectl` ends at once each time.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);

/// Ends only with a failure.
pub(super) async fn run(
    connection: &ConnectionArgs,
    arguments: &DashboardArgs,
    output: Format,
    first: Location,
) -> Result<(), Failure> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, arguments.port))
        .await
        .map_err(|error| {
            Failure::new(
                Kind::Usage,
                format!("cannot listen on 127.0.0.1:{}: {error}", arguments.port),
            )
            .hint("choose another port with --port, or omit it")
        })?;

    let port = listener.local_addr().map_err(Failure::from_io)?.port();
    let (server, current) = watch::channel(String::new());
    let routes = proxy::routes(port, first.tls.clone(), current)?;

    let announce = |location: &Location, tunnel: &ForwardedPort| {
        server.send_replace(format!("https://{}", tunnel.address));

        let url = format!(
            "http://127.0.0.1:{port}/dashboard/#link={}",
            location.response.secret
        );

        let server = location.response.server_id;
        let life = location.response.life_seconds;
        note(format_args!(
            "Forwarding 127.0.0.1:{port} to the dashboard of server {server} until Ctrl-C. The link works once, within {}.",
            format_age(life.saturating_mul(1_000))
        ));

        print(
            &DashboardLink {
                server,
                url: url.clone(),
                life_seconds: Some(life),
            },
            output,
        )
        .map(|()| url)
    };

    let mut tunnel = first.forward().await?;
    let url = announce(&first, &tunnel)?;

    let reconnect = async {
        loop {
            tunnel.ended().await;
            note(
                "The connection to the server has ended. If its pod was replaced, sign in again with the next link.",
            );
            tokio::time::sleep(RECONNECT_DELAY).await;

            let connect = async || {
                let location = locate(connection).await?;
                Ok((location.forward().await?, location))
            };
            let location;
            (tunnel, location) = Progress::new(RECONNECT_SECONDS).retry(connect).await?;
            announce(&location, &tunnel)?;
        }
    };

    let browse = async {
        // The browser reads the page later, so it must exist until the command ends.
        let _page = if arguments.no_browser {
            None
        } else {
            browser::open(&url).await
        };
        std::future::pending().await
    };

    tokio::select! {
        served = axum::serve(listener, routes).into_future() => served.map_err(Failure::from_io),
        failed = reconnect => failed,
        never = browse => never,
    }
}
