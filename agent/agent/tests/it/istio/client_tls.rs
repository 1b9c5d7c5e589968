//! Mutual TLS from proxies to servers outside of the mesh.

use agent_testkit::gateway_api::secret;
use federation_testkit::web::WebCa;

use super::*;

#[tokio::test]
async fn sidecar_originates_mutual_tls_from_files_or_a_secret() {
    let mut sidecar = sidecar().await;
    let ca = WebCa::generate();
    let directory = tempfile::tempdir().unwrap();
    sidecar
        .add_tls_service("vault", ca.mutual_server(&ca.issue("vault.example.com")))
        .await;

    let own = ca.issue("client");
    for (name, pem) in [("crt", &own.chain), ("key", &own.key), ("ca", &ca.pem())] {
        std::fs::write(directory.path().join(name), pem).unwrap();
    }

    let mut credential = secret("client", &own);
    credential["stringData"]["ca.crt"] = ca.pem().into();
    sidecar.cluster.push(credential);
    let selector = "workloadSelector: {matchLabels: {app: client}}";
    let rule = "DestinationRule vault: {host: vault, trafficPolicy: {tls: {sni: vault.example.com, $0}}, $1}";

    for (tls, scope, status) in [
        (
            "mode: MUTUAL, clientCertificate: $2/crt, privateKey: $2/key, caCertificates: $2/ca",
            "",
            200,
        ),
        ("mode: SIMPLE, caCertificates: $2/ca", "", 503),
        ("mode: MUTUAL, credentialName: client", selector, 200),
        ("mode: MUTUAL, credentialName: client", "", 503),
        (
            "mode: MUTUAL, credentialName: client, subjectAltNames: [other.example.com]",
            selector,
            503,
        ),
    ] {
        apply(
            &mut sidecar,
            &yaml(rule, &[&tls, &scope, &directory.path().display()]),
        )
        .await;

        assert_eq!(
            sidecar.get("vault", "/").await.status,
            status,
            "{tls} {scope}"
        );
    }
}

#[tokio::test]
async fn sidecar_sends_no_plaintext_if_a_rule_requires_tls() {
    let mut sidecar = sidecar().await;
    let rule = "DestinationRule web: {host: web, workloadSelector: {matchLabels: {app: client}}, trafficPolicy: {tls: {$0}}}";

    for (tls, expected) in [
        ("mode: MUTUAL, credentialName: missing", "503"),
        ("mode: DISABLE", "v1 v2 v3"),
        ("mode: ISTIO_MUTUAL", "503"),
    ] {
        apply(&mut sidecar, &yaml(rule, &[&tls])).await;
        assert_eq!(pods(&sidecar, "web", &[]).await, expected, "{tls}");
    }
}
