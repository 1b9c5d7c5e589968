//! In-memory TLS handshakes between the client and server configurations of this crate, with the
//! alerts that each side receives.

use std::sync::Arc;
use std::time::SystemTime;

use federation_testkit::certificates::{TestCa, at, bundle, bundles, unedited};
use federation_trust::authorize::{AllowAll, AllowOnly, DenyAll, FederationServers};
use federation_trust::tls::{
    ClientAuth, ClientTls, ServerAuth, ServerTls, client_config, server_config,
};
use federation_trust::{Authorize, PeerError, SharedBundles, SharedIdentity, verify};
use rustls::client::ResolvesClientCert;
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::{default_provider, kx_group};
use rustls::sign::CertifiedKey;
use rustls::{
    AlertDescription, ClientConfig, ClientConnection, Connection, Error, HandshakeKind, NamedGroup,
    ServerConfig, ServerConnection, SignatureScheme,
};
use rustls_pki_types::ServerName;
use sha2::{Digest, Sha256};

const SERVER: &str = "spiffe://lab/isthmus/server/1";
const CLIENT: &str = "spiffe://east.lab/ns/demo/sa/echo";

/// Two trust domains with known bundles, and a CA that is not trusted.
struct TrustDomains {
    lab: TestCa,
    east: TestCa,
    unknown_ca: TestCa,
    bundles: SharedBundles,
}

impl TrustDomains {
    fn new() -> Self {
        let now = now();
        let lab = TestCa::root("lab", now, unedited);
        let east = TestCa::root("east", now, unedited);
        let unknown_ca = TestCa::root("east", now, unedited);
        let known = bundles(&[bundle("lab", &[&lab]), bundle("east.lab", &[&east])]);

        Self {
            lab,
            east,
            unknown_ca,
            bundles: SharedBundles::new(known),
        }
    }

    fn server(
        &self,
        client_auth: ClientAuth,
        authorize: impl Authorize + 'static,
    ) -> Arc<ServerConfig> {
        self.server_as(
            SharedIdentity::new(self.lab.identity(SERVER)),
            client_auth,
            authorize,
        )
    }

    fn server_as(
        &self,
        identity: SharedIdentity,
        client_auth: ClientAuth,
        authorize: impl Authorize + 'static,
    ) -> Arc<ServerConfig> {
        let bundles = self.bundles.clone();
        let authorize = Arc::new(authorize);
        server_config(ServerTls {
            identity,
            bundles,
            client_auth,
            authorize,
            alpn: vec![b"h2".to_vec()],
        })
        .unwrap()
    }

    fn client(&self, identity: Option<SharedIdentity>) -> Arc<ClientConfig> {
        let server = ServerAuth::Bundles {
            bundles: self.bundles.clone(),
            authorize: Arc::new(FederationServers {
                clusterset: Some("lab".parse().unwrap()),
            }),
        };

        client_config(ClientTls {
            identity,
            server,
            alpn: vec![b"h2".to_vec()],
        })
        .unwrap()
    }

    fn client_identity(&self) -> Option<SharedIdentity> {
        Some(SharedIdentity::new(self.east.identity(CLIENT)))
    }
}

fn now() -> i64 {
    SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap()
        .as_secs()
        .try_into()
        .unwrap()
}

/// The result of a handshake on both sides.
struct Outcome {
    client: Result<(), Error>,
    server: Result<(), Error>,
    client_kind: Option<HandshakeKind>,
    key_exchange: Option<NamedGroup>,
    server_id: Option<String>,
    client_id: Option<String>,
}

impl Outcome {
    fn alert_to_client(&self) -> Option<AlertDescription> {
        match &self.client {
            Err(Error::AlertReceived(alert)) => Some(*alert),
            _ => None,
        }
    }

    fn alert_to_server(&self) -> Option<AlertDescription> {
        match &self.server {
            Err(Error::AlertReceived(alert)) => Some(*alert),
            _ => None,
        }
    }

    fn assert_success(&self) {
        assert_eq!((&self.client, &self.server), (&Ok(()), &Ok(())));
    }
}

fn handshake(client: &Arc<ClientConfig>, server: &Arc<ServerConfig>) -> Outcome {
    let name = ServerName::try_from("ignored.example").unwrap();
    let mut client = Connection::from(ClientConnection::new(Arc::clone(client), name).unwrap());
    let mut server = Connection::from(ServerConnection::new(Arc::clone(server)).unwrap());
    let mut client_result = Ok(());

    let mut server_result = Ok(());
    while transfer(&mut client, &mut server, &mut server_result)
        | transfer(&mut server, &mut client, &mut client_result)
    {}

    let peer = |side: &Connection| {
        let chain = side.peer_certificates()?;
        Some(verify::peer_id(chain).unwrap().to_string())
    };

    if client_result.is_ok() && server_result.is_ok() {
        assert_eq!(
            (client.is_handshaking(), server.is_handshaking()),
            (false, false)
        );
        assert_eq!(client.alpn_protocol(), Some(&b"h2"[..]));
    }

    Outcome {
        client_kind: client.handshake_kind(),
        key_exchange: client
            .negotiated_key_exchange_group()
            .map(|group| group.name()),
        server_id: peer(&client),
        client_id: peer(&server),
        client: client_result,
        server: server_result,
    }
}

/// Transfers pending data from `from` to `to`. Returns whether there was any.
fn transfer(from: &mut Connection, to: &mut Connection, result: &mut Result<(), Error>) -> bool {
    let mut wire = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut wire).unwrap();
    }

    let mut rest = wire.as_slice();
    while !rest.is_empty() && result.is_ok() {
        to.read_tls(&mut rest).unwrap();
        *result = to.process_new_packets().map(drop);
    }

    !wire.is_empty()
}

#[test]
fn mutually_trusted_peers_connect() {
    let domains = TrustDomains::new();
    let outcome = handshake(
        &domains.client(domains.client_identity()),
        &domains.server(ClientAuth::Required, AllowAll),
    );
    outcome.assert_success();
    assert_eq!(outcome.server_id.as_deref(), Some(SERVER));
    assert_eq!(outcome.client_id.as_deref(), Some(CLIENT));
}

#[test]
fn client_without_certificate_gets_certificate_required() {
    let domains = TrustDomains::new();

    for identity in [None, Some(SharedIdentity::empty())] {
        let outcome = handshake(
            &domains.client(identity.clone()),
            &domains.server(ClientAuth::Required, AllowAll),
        );
        assert_eq!(
            outcome.alert_to_client(),
            Some(AlertDescription::CertificateRequired)
        );
        assert_eq!(
            PeerError::reason_of_tls(&outcome.server.unwrap_err()),
            Some("no_certificate")
        );

        let outcome = handshake(
            &domains.client(identity),
            &domains.server(ClientAuth::Optional, AllowAll),
        );
        outcome.assert_success();
        assert_eq!(outcome.client_id, None);
    }
}

#[test]
fn client_of_unknown_ca_gets_unknown_ca() {
    let domains = TrustDomains::new();
    let foreign = || Some(SharedIdentity::new(domains.unknown_ca.identity(CLIENT)));

    let unknown = || {
        Some(SharedIdentity::new(
            domains.unknown_ca.identity("spiffe://nowhere/x"),
        ))
    };

    for client_auth in [ClientAuth::Required, ClientAuth::Optional] {
        for identity in [foreign(), unknown()] {
            for server in [
                domains.server(client_auth, AllowAll),
                domains.server(client_auth, DenyAll),
            ] {
                let outcome = handshake(&domains.client(identity.clone()), &server);
                assert_eq!(outcome.alert_to_client(), Some(AlertDescription::UnknownCA));
                assert_eq!(
                    PeerError::reason_of_tls(&outcome.server.unwrap_err()),
                    Some("unknown_issuer")
                );
            }
        }
    }
}

#[test]
fn unauthorized_client_gets_access_denied() {
    let domains = TrustDomains::new();

    let only_another = AllowOnly("spiffe://east.lab/ns/demo/sa/other".parse().unwrap());
    for server in [
        domains.server(ClientAuth::Required, DenyAll),
        domains.server(ClientAuth::Optional, only_another),
    ] {
        let outcome = handshake(&domains.client(domains.client_identity()), &server);
        assert_eq!(
            outcome.alert_to_client(),
            Some(AlertDescription::AccessDenied)
        );
        assert_eq!(
            PeerError::reason_of_tls(&outcome.server.unwrap_err()),
            Some("not_authorized")
        );
    }
}

#[test]
fn expired_client_gets_certificate_expired() {
    let domains = TrustDomains::new();
    let past = now() - 1;
    let (chain, key) = domains.east.leaf(CLIENT, |p| p.not_after = at(past));
    let identity = SharedIdentity::new(federation_trust::Identity::new(chain, &key).unwrap());
    let outcome = handshake(
        &domains.client(Some(identity)),
        &domains.server(ClientAuth::Required, AllowAll),
    );

    assert_eq!(
        outcome.alert_to_client(),
        Some(AlertDescription::CertificateExpired)
    );
    assert_eq!(
        PeerError::reason_of_tls(&outcome.server.unwrap_err()),
        Some("expired")
    );
}

#[test]
fn client_checks_trust_domain_and_role_of_server() {
    let domains = TrustDomains::new();
    let cases = [
        // The CA of one trust domain signs a certificate of another.
        (domains.east.identity(SERVER), AlertDescription::UnknownCA),
        (
            domains.unknown_ca.identity(CLIENT),
            AlertDescription::UnknownCA,
        ),
        // Trusted, but not a server of this clusterset.
        (
            domains.east.identity("spiffe://east.lab/isthmus/server/1"),
            AlertDescription::AccessDenied,
        ),
        (
            domains.lab.identity("spiffe://lab/isthmus/agent/east"),
            AlertDescription::AccessDenied,
        ),
    ];

    for (identity, alert) in cases {
        let server = domains.server_as(
            SharedIdentity::new(identity),
            ClientAuth::Required,
            AllowAll,
        );
        let outcome = handshake(&domains.client(domains.client_identity()), &server);
        assert_eq!(outcome.alert_to_server(), Some(alert));
    }
}

#[test]
fn server_without_identity_rejects_all_clients() {
    let domains = TrustDomains::new();
    let server = domains.server_as(SharedIdentity::empty(), ClientAuth::Required, AllowAll);
    let outcome = handshake(&domains.client(domains.client_identity()), &server);
    assert!(outcome.client.is_err() && outcome.server.is_err());
}

#[test]
fn new_identities_and_bundles_apply_to_existing_configuration() {
    let domains = TrustDomains::new();
    let identity = SharedIdentity::new(domains.lab.identity(SERVER));
    let server = domains.server_as(identity.clone(), ClientAuth::Required, AllowAll);
    let client_identity = SharedIdentity::new(domains.east.identity(CLIENT));
    let client = domains.client(Some(client_identity.clone()));
    handshake(&client, &server).assert_success();

    identity.set(domains.lab.identity("spiffe://lab/isthmus/server/2"));
    client_identity.set(domains.east.identity("spiffe://east.lab/isthmus/gateway"));
    let outcome = handshake(&client, &server);
    outcome.assert_success();
    assert_eq!(
        outcome.server_id.as_deref(),
        Some("spiffe://lab/isthmus/server/2")
    );
    assert_eq!(
        outcome.client_id.as_deref(),
        Some("spiffe://east.lab/isthmus/gateway")
    );

    // Removing a bundle takes effect at the next handshake, because sessions are not resumed.
    domains
        .bundles
        .set(bundles(&[bundle("lab", &[&domains.lab])]));
    let outcome = handshake(&client, &server);
    assert_eq!(outcome.alert_to_client(), Some(AlertDescription::UnknownCA));
}

#[test]
fn sessions_are_not_resumed() {
    let domains = TrustDomains::new();
    let client = domains.client(domains.client_identity());
    let server = domains.server(ClientAuth::Required, AllowAll);
    for _ in 0..3 {
        let outcome = handshake(&client, &server);
        outcome.assert_success();
        assert_eq!(outcome.client_kind, Some(HandshakeKind::Full));
    }
}

#[test]
fn pinned_hash_accepts_only_that_ca() {
    let domains = TrustDomains::new();
    let pinned = |ca_sha256: [u8; 32]| {
        let server = ServerAuth::Pinned {
            ca_sha256,
            authorize: Arc::new(FederationServers { clusterset: None }),
        };

        client_config(ClientTls {
            identity: None,
            server,
            alpn: vec![b"h2".to_vec()],
        })
        .unwrap()
    };
    let lab = pinned(Sha256::digest(&domains.lab.certificate).into());
    let server = domains.server(ClientAuth::Optional, AllowAll);
    let outcome = handshake(&lab, &server);
    outcome.assert_success();
    assert_eq!(outcome.server_id.as_deref(), Some(SERVER));

    let other = pinned(Sha256::digest(&domains.east.certificate).into());
    assert_eq!(
        handshake(&other, &server).alert_to_server(),
        Some(AlertDescription::CertificateUnknown)
    );
    let agent = SharedIdentity::new(domains.lab.identity("spiffe://lab/isthmus/agent/east"));
    let impostor = domains.server_as(agent, ClientAuth::Optional, AllowAll);
    assert_eq!(
        handshake(&lab, &impostor).alert_to_server(),
        Some(AlertDescription::AccessDenied)
    );
}

/// Presents a certificate without having its private key.
#[derive(Debug)]
struct StolenCertificate(Arc<CertifiedKey>);

impl ResolvesClientCert for StolenCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.0))
    }

    fn has_certs(&self) -> bool {
        true
    }
}

#[test]
fn copied_certificate_does_not_reveal_authorization() {
    let domains = TrustDomains::new();
    let own = domains
        .east
        .identity("spiffe://east.lab/ns/demo/sa/attacker");
    let chain = domains.east.identity(CLIENT).chain().to_vec();
    let stolen = CertifiedKey::new(chain, Arc::clone(&own.certified_key().key));
    let mut client = ClientConfig::clone(&domains.client(domains.client_identity()));
    client.client_auth_cert_resolver = Arc::new(StolenCertificate(Arc::new(stolen)));
    let client = Arc::new(client);

    let open = handshake(&client, &domains.server(ClientAuth::Required, AllowAll));
    let shut = handshake(&client, &domains.server(ClientAuth::Required, DenyAll));
    assert_eq!(open.alert_to_client(), Some(AlertDescription::DecryptError));
    assert_eq!(shut.alert_to_client(), open.alert_to_client());
    assert_eq!(shut.server, open.server);
}

#[test]
fn key_exchange_is_post_quantum_where_possible_and_takes_one_round_trip() {
    let domains = TrustDomains::new();
    let server_with = |kx_groups| {
        let mut config = ServerConfig::builder_with_provider(
            CryptoProvider {
                kx_groups,
                ..default_provider()
            }
            .into(),
        )
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SharedIdentity::new(domains.lab.identity(SERVER))));

        config.alpn_protocols = vec![b"h2".to_vec()];
        Arc::new(config)
    };

    for (server, expected) in [
        (
            domains.server(ClientAuth::Required, AllowAll),
            NamedGroup::X25519MLKEM768,
        ),
        // A server that prefers the classical group.
        (
            server_with(vec![kx_group::X25519, kx_group::X25519MLKEM768]),
            NamedGroup::X25519MLKEM768,
        ),
        (server_with(vec![kx_group::X25519]), NamedGroup::X25519),
    ] {
        let outcome = handshake(&domains.client(domains.client_identity()), &server);
        outcome.assert_success();
        assert_eq!(
            (outcome.key_exchange, outcome.client_kind),
            (Some(expected), Some(HandshakeKind::Full))
        );
    }
}
