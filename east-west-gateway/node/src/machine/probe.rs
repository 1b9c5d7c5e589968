//! The readiness probe of a virtual machine, with the defaults of Kubernetes.

use std::convert::Infallible;
use std::error::Error;
use std::process::Stdio;
use std::time::Duration;

use agent_data_plane::machine::{Probe, ProbeTarget};
use federation_kit::exit::chain;
use reqwest::redirect::Policy;
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

type ProbeError = Box<dyn Error + Send + Sync>;

/// Keeps the reason in `failure` while the machine is unready.
pub(super) async fn run(probe: Probe, failure: &watch::Sender<Option<String>>) -> Infallible {
    let or = |value, default| if value == 0 { default } else { value };
    let seconds = |value: u32| Duration::from_secs(value.into());
    let mut has_passed = false;
    let mut in_a_row = 0_u32;
    sleep(seconds(probe.initial_delay_seconds)).await;

    loop {
        let result = timeout(seconds(or(probe.timeout_seconds, 1)), check(&probe))
            .await
            .unwrap_or_else(|elapsed| Err(elapsed.into()));

        in_a_row = if std::mem::replace(&mut has_passed, result.is_ok()) == has_passed {
            in_a_row.saturating_add(1)
        } else {
            1
        };

        if in_a_row
            >= if has_passed {
                probe.success_threshold
            } else {
                or(probe.failure_threshold, 3)
            }
        {
            failure.send_replace(
                result
                    .err()
                    .map(|error| format!("the probe fails: {}", chain(&*error))),
            );
        }

        sleep(seconds(or(probe.period_seconds, 10))).await;
    }
}

async fn check(
    Probe {
        tcp_socket,
        http_get,
        exec,
        ..
    }: &Probe,
) -> Result<(), ProbeError> {
    if let Some(target) = tcp_socket {
        TcpStream::connect(authority(target)).await?;
    }

    if let Some(
        target @ ProbeTarget {
            scheme,
            path,
            http_headers,
            ..
        },
    ) = http_get
    {
        // As the kubelet does.
        let client = reqwest::Client::builder()
            .no_proxy()
            .redirect(Policy::none())
            .tls_danger_accept_invalid_certs(true)
            .build()?;

        let url = format!(
            "{}://{}/{}",
            scheme.as_deref().unwrap_or("http"),
            authority(target),
            path.trim_start_matches('/')
        );

        let request = http_headers
            .iter()
            .fold(client.get(url), |request, header| {
                request.header(&header.name, &header.value)
            });
        request.send().await?.error_for_status()?;
    }

    if let Some(exec) = exec {
        let (program, arguments) = exec.command.split_first().ok_or("the command is empty")?;
        let status = Command::new(program)
            .args(arguments)
            .stdout(Stdio::null())
            .kill_on_drop(true)
            .status()
            .await?;
        if !status.success() {
            return Err(format!("{program}: {status}").into());
        }
    }

    Ok(())
}

fn authority(ProbeTarget { host, port, .. }: &ProbeTarget) -> String {
    match host.as_deref().unwrap_or("localhost") {
        ipv6 if ipv6.contains(':') => format!("[{ipv6}]:{port}"),
        host => format!("{host}:{port}"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn probe_reports_the_result_of_a_command_or_connection() {
        let passes = async |probe| check(&serde_json::from_value(probe).unwrap()).await.is_ok();
        assert!(passes(json!({"exec": {"command": ["test", "a", "=", "a"]}})).await);
        assert!(!passes(json!({"exec": {"command": ["false"]}})).await);
        assert!(!passes(json!({"exec": {"command": []}})).await);

        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let connect = json!({"tcpSocket": {"host": "127.0.0.1", "port": socket.local_addr().unwrap().port()}});
        assert!(!passes(connect.clone()).await);
        let _listener = socket.listen(1).unwrap();
        assert!(passes(connect).await);
    }
}
