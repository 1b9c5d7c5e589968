//! Federates with a real SPIRE server in both directions, with the profile `https_spiffe`.
//!
//! Not a test, because it needs SPIRE: run `make interop SPIRE=PATH`. It panics if a check fails.
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "an example may panic"
)]
#![allow(dead_code, reason = "the harness has more than is needed here")]

#[path = "../tests/it/harness.rs"]
mod harness;

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use federation_api::federation as wire;
use federation_model::{Bundle, TrustDomain};
use federation_testkit::eventually;
use federation_trust::jwks::{from_jwks, to_jwks};
use federation_trust::verify::verify_peer;
use federation_trust::{BundleSet, pem};
use harness::Federation;
use rustls::pki_types::UnixTime;

/// Timeout; only the start of SPIRE comes near it.
const LONG: Duration = Duration::from_secs(90);

struct Spire {
    program: PathBuf,
    socket: PathBuf,
    endpoint: u16,
    server: Child,
    dir: tempfile::TempDir,
}

impl Drop for Spire {
    fn drop(&mut self) {
        let _ = self.server.kill();
        let _ = self.server.wait();
    }
}

fn free_port() -> u16 {
    std::net::TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap()
        .port()
}

impl Spire {
    async fn start() -> Self {
        let program = std::env::args_os()
            .nth(1)
            .expect("pass the path of a spire-server: make interop SPIRE=PATH");
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join("api.sock");
        let config = dir.path().join("server.conf");
        let endpoint = free_port();

        let text = format!(
            r#"server {{
    bind_address = "127.0.0.1"
    bind_port = "{port}"
    socket_path = "{socket}"
    trust_domain = "partner.example"
    data_dir = "{dir}"
    log_level = "INFO"
    federation {{
        bundle_endpoint {{
            address = "127.0.0.1"
            port = {endpoint}
            refresh_hint = "5s"
            profile "https_spiffe" {{}}
        }}
    }}
}}
plugins {{
    DataStore "sql" {{
        plugin_data {{
            database_type = "sqlite3"
            connection_string = "{dir}/datastore.sqlite3"
        }}
    }}
    NodeAttestor "join_token" {{ plugin_data {{}} }}
    KeyManager "memory" {{ plugin_data = {{}} }}
}}
"#,
            port = free_port(),
            socket = socket.display(),
            dir = dir.path().display(),
        );

        std::fs::write(&config, text).unwrap();
        let log = std::fs::File::create(dir.path().join("log")).unwrap();
        let server = Command::new(&program)
            .args(["run", "-config"])
            .arg(&config)
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();

        let spire = Self {
            program: program.into(),
            socket,
            endpoint,
            server,
            dir,
        };

        let healthy = async || spire.try_run(&["healthcheck"]).ok();
        eventually(LONG, healthy).await.unwrap_or_else(|error| {
            panic!(
                "{error}: {}",
                std::fs::read_to_string(spire.dir.path().join("log")).unwrap()
            )
        });
        spire
    }

    fn try_run(&self, args: &[&str]) -> Result<String, String> {
        let done = Command::new(&self.program)
            .args(args)
            .arg("-socketPath")
            .arg(&self.socket)
            .stdin(Stdio::null())
            .output()
            .unwrap();

        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        if done.status.success() {
            Ok(text(&done.stdout))
        } else {
            Err(text(&done.stderr))
        }
    }

    fn run(&self, args: &[&str]) -> String {
        self.try_run(args)
            .unwrap_or_else(|error| panic!("{args:?}: {error}"))
    }

    /// The bundle that SPIRE holds for `domain`.
    fn bundle_of(&self, domain: &TrustDomain) -> Option<Bundle> {
        let id = format!("spiffe://{domain}");
        let text = self
            .try_run(&["bundle", "list", "-format", "spiffe", "-id", &id])
            .ok()?;
        from_jwks(domain, &text).ok()
    }

    /// Issues a workload certificate; returns its PEM chain.
    fn mint(&self, id: &str) -> String {
        let out = self.dir.path().join("svid");
        std::fs::create_dir_all(&out).unwrap();

        self.run(&[
            "x509",
            "mint",
            "-spiffeID",
            id,
            "-write",
            out.to_str().unwrap(),
        ]);
        std::fs::read_to_string(out.join("svid.pem")).unwrap()
    }
}

/// Verifies a chain with these bundles; returns the SPIFFE ID or the error.
fn verify(chain: &str, bundles: &[&Bundle]) -> Result<String, String> {
    let (bundles, _) = BundleSet::from_bundles(bundles.iter().copied());
    let chain = pem::read_certificates(chain).unwrap();
    let verified = verify_peer(&chain, &bundles, UnixTime::now());
    verified
        .map(|peer| peer.id.to_string())
        .map_err(|error| error.to_string())
}

fn write(dir: &Path, name: &str, bundle: &Bundle) -> String {
    let path = dir.join(name);
    std::fs::write(&path, to_jwks(bundle)).unwrap();
    path.to_str().unwrap().to_owned()
}

fn main() {
    tokio::runtime::Runtime::new()
        .unwrap()
        .block_on(federate_both_ways());
}

async fn federate_both_ways() {
    let federation = Federation::start().await;
    let spire = Spire::start().await;
    let partner: TrustDomain = "partner.example".parse().unwrap();

    // The clusterset fetches SPIRE's bundle from its endpoint, and follows its rotation.
    let first = from_jwks(
        &partner,
        &spire.run(&["bundle", "show", "-format", "spiffe"]),
    )
    .unwrap();
    let request = wire::FederateRequest {
        trust_domain: partner.to_string(),
        endpoint_url: format!("https://127.0.0.1:{}/", spire.endpoint),
        endpoint_spiffe_id: "spiffe://partner.example/spire/server".to_owned(),
        bundle: Some((&first).into()),
    };
    federation.admin(0).federate(request).await.unwrap();
    let fetched_bundle = |authorities: usize| {
        let bundle = federation.servers[2]
            .node
            .read(|state, _| state.bundle(&partner).cloned());
        bundle.filter(|bundle| bundle.sequence > 0 && bundle.authorities.len() == authorities)
    };
    let fetched = eventually(LONG, async || fetched_bundle(1)).await.unwrap();
    println!(
        "fetched from SPIRE: sequence {}, hint {} s",
        fetched.sequence, fetched.refresh_hint
    );
    assert_eq!(fetched.authorities, first.authorities);
    let caller = spire.mint("spiffe://partner.example/ns/shop/sa/cart");
    let own = Bundle::new(
        federation.clusterset.clone(),
        vec![federation.ca.ca_certificate()],
        1,
        0,
    );
    assert_eq!(
        verify(&caller, &[&fetched, &own]).unwrap(),
        "spiffe://partner.example/ns/shop/sa/cart"
    );
    println!(
        "without its bundle: {}",
        verify(&caller, &[&own]).unwrap_err()
    );
    let wrong_bundle = Bundle {
        trust_domain: partner.clone(),
        ..own.clone()
    };
    println!(
        "with a wrong bundle: {}",
        verify(&caller, &[&wrong_bundle]).unwrap_err()
    );
    spire.run(&["localauthority", "x509", "prepare"]);
    let rotated = eventually(LONG, async || fetched_bundle(2)).await.unwrap();
    assert!(rotated.sequence > fetched.sequence);
    println!(
        "after SPIRE prepared another CA: sequence {}",
        rotated.sequence
    );

    // SPIRE fetches the clusterset's bundle from a server's endpoint.
    let port = federation.servers[0].bundles.port();
    let server = format!("spiffe://{}/isthmus/server/1", federation.clusterset);
    let federate = |domain: &TrustDomain, path: &str, bundle: Option<&Bundle>| {
        let url = format!("https://127.0.0.1:{port}/{path}");
        let domain = domain.to_string();
        let mut args = vec![
            "federation",
            "create",
            "-trustDomain",
            &domain,
            "-bundleEndpointURL",
            &url,
        ];

        args.extend([
            "-bundleEndpointProfile",
            "https_spiffe",
            "-endpointSpiffeID",
            &server,
        ]);

        let file = bundle.map(|bundle| write(spire.dir.path(), "bootstrap.jwks", bundle));
        if let Some(file) = &file {
            args.extend([
                "-trustDomainBundleFormat",
                "spiffe",
                "-trustDomainBundlePath",
                file,
            ]);
        }

        spire.run(&args)
    };
    federate(&federation.clusterset, "", Some(&own));
    let fetch_bundle = async || {
        let _ = spire.try_run(&[
            "federation",
            "refresh",
            "-id",
            federation.clusterset.as_str(),
        ]);

        spire
            .bundle_of(&federation.clusterset)
            .filter(|bundle| bundle.refresh_hint > 0)
    };
    let received = eventually(LONG, fetch_bundle).await.unwrap();
    println!(
        "fetched by SPIRE: sequence {}, hint {} s",
        received.sequence, received.refresh_hint
    );
    assert_eq!(received.authorities, own.authorities);

    // From the same endpoint it fetches the bundle of a cluster's own trust domain.
    let mut east = streams::Publisher::open(federation.agent(0, "east"))
        .await
        .unwrap();
    east.commit(wire::publish_request::Message::Hello(harness::hello(
        "east", '1',
    )))
    .await;
    let domain: TrustDomain = "east.lab".parse().unwrap();
    let ca = federation_trust::DomainCa::create(&domain, harness::lifetime()).unwrap();
    let bundle = Bundle::new(domain.clone(), vec![ca.ca_certificate()], 7, 60);
    east.commit(wire::publish_request::Message::Bundle((&bundle).into()))
        .await;
    federate(&domain, "east.lab", None);
    let fetch_bundle = async || {
        let _ = spire.try_run(&["federation", "refresh", "-id", domain.as_str()]);
        spire.bundle_of(&domain)
    };
    let received = eventually(LONG, fetch_bundle).await.unwrap();
    println!(
        "fetched by SPIRE for east.lab: sequence {}",
        received.sequence
    );
    assert_eq!(received.authorities, bundle.authorities);
    federation.stop().await;
}

#[path = "../tests/it/streams.rs"]
mod streams;
