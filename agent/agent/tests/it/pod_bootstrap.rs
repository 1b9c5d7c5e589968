//! A real Envoy with the bootstrap of a pod, and files that change as those of a projected volume.

use std::net::SocketAddr;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::sync::Arc;

use agent_inject::bootstrap::{
    DIRECTORY, METRICS_PORT, Pod, READY_PORT, STATUS_PORT, TOKEN_HEADER, render, secret_files,
};
use agent_testkit::envoy::Envoy;
use agent_xds::bootstrap::XdsProtocol;
use federation_testkit::addresses::unused_address;
use federation_testkit::ca::{Ca, bundles};
use federation_testkit::http::http_get;
use federation_testkit::{DEADLINE, eventually, within_deadline};
use federation_trust::SharedIdentity;
use federation_trust::authorize::AllowAll;
use federation_trust::bundle_set::bundle_to_pem;
use federation_trust::tls::{ClientAuth, ServerTls, server_config};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;

use crate::support::workload;

/// Replaces all files at once, as a kubelet does.
fn project(volume: &Path, token: &str, ca: &Ca) {
    let secrets = secret_files()
        .map(|(name, text)| (name, text.replace(DIRECTORY, volume.to_str().unwrap())));
    let version = volume.join(format!("..{token}"));
    std::fs::create_dir(&version).unwrap();

    for (name, text) in [
        ("token", token.to_owned()),
        ("ca.pem", bundle_to_pem(&ca.bundle())),
    ]
    .into_iter()
    .chain(secrets)
    {
        std::fs::write(version.join(name), text).unwrap();
        if !volume.join(name).is_symlink() {
            symlink(Path::new("..data").join(name), volume.join(name)).unwrap();
        }
    }

    symlink(version, volume.join("..data_tmp")).unwrap();
    std::fs::rename(volume.join("..data_tmp"), volume.join("..data")).unwrap();
}

/// Plays an agent with a certificate of `ca`, until Envoy trusts it and sends `token`.
async fn await_token(agent: &TcpListener, ca: &Ca, token: &str) {
    let tls = server_config(ServerTls {
        identity: SharedIdentity::new(ca.identity("spiffe://east.lab/isthmus/agent")),
        bundles: bundles([ca]),
        client_auth: ClientAuth::Optional,
        authorize: Arc::new(AllowAll),
        alpn: vec![b"h2".to_vec()],
    });

    let acceptor = TlsAcceptor::from(tls.unwrap());

    loop {
        let Ok(stream) = acceptor.accept(agent.accept().await.unwrap().0).await else {
            continue;
        };

        let (sender, mut tokens) = mpsc::unbounded_channel();
        let service = service_fn(|request: hyper::Request<_>| {
            sender
                .send(request.headers()[TOKEN_HEADER].clone())
                .unwrap();
            std::future::pending::<std::io::Result<hyper::Response<String>>>()
        });

        tokio::select! {
            _ = http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service) => {}
            Some(sent) = tokens.recv() => if sent == token { return },
        }
    }
}

async fn check(pod: Pod) {
    let directory = tempfile::tempdir().unwrap();
    let volume = tempfile::tempdir().unwrap();
    // Each test has its own addresses.
    let pod_ip = unused_address();
    let loopback = unused_address();
    let agent = TcpListener::bind((pod_ip, 0)).await.unwrap();
    let settings = json!({
        "cluster": "east", "trust_domain": "east.lab", "agent": agent.local_addr().unwrap(), "ca_config_map": "",
        "proxy_image": "", "telemetry": true,
    });
    let text = render(&serde_json::from_value(settings).unwrap(), &pod)
        .replace("\"127.0.0.1\"", &format!("\"{loopback}\""))
        .replace("$(POD_IP)", &pod_ip.to_string())
        .replace(DIRECTORY, volume.path().to_str().unwrap());
    let edit = |bootstrap: &mut Value| {
        *bootstrap = text.parse().unwrap();
        // This agent sends no configuration.
        bootstrap["dynamic_resources"]
            .as_object_mut()
            .unwrap()
            .retain(|name, _| name == "ads_config");
    };
    let old = Ca::new("east");
    let new = Ca::new("east");
    project(volume.path(), "first", &old);
    let envoy = Envoy::spawn(edit, &directory, "pod", XdsProtocol::Delta, workload()).await;
    within_deadline(await_token(&agent, &old, "first")).await;
    assert_eq!(envoy.inotify_instances(), 0);

    project(volume.path(), "second", &new);
    within_deadline(await_token(&agent, &new, "second")).await;

    for address in [pod_ip, loopback] {
        // The status port of a sidecar's address responds only if the rules of its pod redirect it.
        let status = if pod.is_gateway || address == loopback {
            Some(200)
        } else {
            None
        };

        for (port, path, expected) in [
            (READY_PORT, "/ready", Some(200)),
            (READY_PORT, "/healthz/ready", Some(200)),
            (METRICS_PORT, "/stats/prometheus", Some(200)),
            (
                READY_PORT,
                "/stats/prometheus",
                Some(if pod.is_gateway { 404 } else { 200 }),
            ),
            (STATUS_PORT, "/quitquitquit", status),
            (STATUS_PORT, "/healthz/ready", status),
            (STATUS_PORT, "/stats/prometheus", status),
        ] {
            let address = SocketAddr::new(address, port);
            let responds = async || {
                http_get(address, "pod", path)
                    .await
                    .ok()
                    .map(|(status, _)| status)
                    == expected
            };

            assert!(
                eventually(DEADLINE, responds).await.is_ok(),
                "{address}{path}"
            );
        }
    }
}

#[tokio::test]
async fn sidecar_follows_its_token_and_ca_without_inotify_and_listens_on_loopback() {
    check(Pod {
        has_status_port: true,
        ..Pod::default()
    })
    .await;
}

#[tokio::test]
async fn gateway_follows_its_token_and_ca_without_inotify_and_listens_on_loopback() {
    check(Pod {
        is_gateway: true,
        has_status_port: true,
        ..Pod::default()
    })
    .await;
}
