//! RequestAuthentications at a Gateway, with tokens of a common library.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
use rcgen::KeyPair;
use serde_json::{Value, json};

use super::gateway::Edge;

const ISSUER: &str = "https://id.example.com";

/// A key with its public part, which the policy names.
struct Issuer {
    algorithm: Algorithm,
    key: EncodingKey,
    public: Value,
}

impl Issuer {
    fn new(algorithm: Algorithm) -> Self {
        let pair = |algorithm| KeyPair::generate_for(algorithm).unwrap();
        let (key, public) = match algorithm {
            Algorithm::HS256 => (
                EncodingKey::from_secret(b"a secret with at least 32 characters"),
                None,
            ),
            Algorithm::ES256 => {
                let pem = pair(&rcgen::PKCS_ECDSA_P256_SHA256).serialize_pem();
                (EncodingKey::from_ec_pem(pem.as_bytes()), None)
            }
            Algorithm::ES384 => {
                let pem = pair(&rcgen::PKCS_ECDSA_P384_SHA384).serialize_pem();
                (EncodingKey::from_ec_pem(pem.as_bytes()), None)
            }
            Algorithm::EdDSA => {
                let pair = pair(&rcgen::PKCS_ED25519);
                let x = BASE64_URL_SAFE_NO_PAD.encode(pair.public_key_raw());
                let public = json!({ "kty": "OKP", "crv": "Ed25519", "alg": "EdDSA", "x": x });
                (
                    EncodingKey::from_ed_pem(pair.serialize_pem().as_bytes()),
                    Some(public),
                )
            }
            _ => (
                EncodingKey::from_rsa_pem(pair(&rcgen::PKCS_RSA_SHA256).serialize_pem().as_bytes()),
                None,
            ),
        };

        let key = key.unwrap();
        let of_key =
            || serde_json::to_value(Jwk::from_encoding_key(&key, algorithm).unwrap()).unwrap();
        let mut public = public.unwrap_or_else(of_key);
        public["kid"] = format!("{algorithm:?}").into();

        Self {
            algorithm,
            key,
            public,
        }
    }

    fn id(&self) -> String {
        format!("{:?}", self.algorithm)
    }

    /// A token with these claims, and those that every token has.
    fn sign(&self, claims: Value) -> String {
        let mut all =
            json!({ "iss": ISSUER, "sub": "ana", "aud": ["shop", "pay"], "exp": in_seconds(600) });
        all.as_object_mut()
            .unwrap()
            .extend(claims.as_object().unwrap().clone());

        let header = Header {
            kid: Some(self.id()),
            ..Header::new(self.algorithm)
        };
        encode(&header, &all, &self.key).unwrap()
    }
}

fn in_seconds(seconds: u64) -> u64 {
    (SystemTime::now().duration_since(UNIX_EPOCH).unwrap() + Duration::from_secs(seconds)).as_secs()
}

fn authentication(rule: Value) -> Value {
    json!({ "kind": "RequestAuthentication", "spec": { "jwtRules": [rule] } })
}

fn allow(rule: Value) -> Value {
    json!({ "kind": "AuthorizationPolicy", "spec": { "rules": [rule] } })
}

fn when(key: &str, value: &str) -> Value {
    allow(json!({ "when": [{ "key": key, "values": [value] }] }))
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_are_verified_and_their_claims_decide() {
    let mut edge = Edge::start().await;
    let issuers = [
        Algorithm::RS256,
        Algorithm::PS384,
        Algorithm::ES256,
        Algorithm::ES384,
        Algorithm::EdDSA,
        Algorithm::HS256,
    ]
    .map(Issuer::new);
    let keys = json!({ "keys": issuers.each_ref().map(|issuer| &issuer.public) }).to_string();
    let rule = json!({ "issuer": ISSUER, "audiences": ["pay"], "jwks": keys });
    edge.apply(&[authentication(rule.clone())]).await;

    for issuer in &issuers {
        assert_eq!(
            edge.get_with(&issuer.sign(json!({}))).await.status,
            200,
            "{}",
            issuer.id()
        );
    }
    let [issuer, ..] = &issuers;
    let forged = Issuer::new(Algorithm::RS256).sign(json!({}));
    for (token, expected) in [
        (issuer.sign(json!({ "exp": in_seconds(0) - 120 })), 401),
        (
            issuer.sign(json!({ "iss": "https://other.example.com" })),
            401,
        ),
        (issuer.sign(json!({ "aud": "other" })), 403),
        (forged, 401),
        ("none".to_owned(), 401),
    ] {
        assert_eq!(edge.get_with(&token).await.status, expected, "{token}");
    }
    assert_eq!(
        edge.get(&[]).await.status,
        200,
        "no policy requires a token"
    );
    let mut by_label = authentication(json!({ "issuer": "partner", "jwks": keys }));
    by_label["spec"]["selector"] =
        json!({ "matchLabels": { "gateway.networking.k8s.io/gateway-name": "edge" } });
    edge.apply(&[authentication(rule.clone()), by_label]).await;
    for name in [ISSUER, "partner"] {
        assert_eq!(
            edge.get_with(&issuer.sign(json!({ "iss": name })))
                .await
                .status,
            200,
            "{name}"
        );
    }

    let claims =
        json!({ "scope": "read write", "realm": { "roles": ["admin", "user"] }, "azp": "web" });
    let token = issuer.sign(claims);
    let principal = |principal: &str| {
        allow(json!({ "from": [{ "source": { "requestPrincipals": [principal] } }] }))
    };
    for (policy, expected) in [
        (principal("https://id.example.com/ana"), 200),
        (principal("https://id.example.com/*"), 200),
        (principal("https://id.*"), 200),
        (principal("*/ana"), 200),
        (principal("*"), 200),
        (principal("https://id.example.com/ben"), 403),
        (principal("https://id.example.com"), 403),
        (
            when("request.auth.principal", "https://id.example.com/ana"),
            200,
        ),
        (when("request.auth.audiences", "shop"), 200),
        (when("request.auth.audiences", "web"), 403),
        (when("request.auth.presenter", "web"), 200),
        (when("request.auth.claims[scope]", "write"), 200),
        (when("request.auth.claims[scope]", "delete"), 403),
        (when("request.auth.claims[realm][roles]", "admin"), 200),
        (when("request.auth.claims[realm][roles]", "root"), 403),
    ] {
        edge.apply(&[authentication(rule.clone()), policy.clone()])
            .await;
        assert_eq!(edge.get_with(&token).await.status, expected, "{policy}");
        assert_eq!(edge.get(&[]).await.status, 403, "without a token: {policy}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn claims_become_headers_that_clients_cannot_set() {
    let mut edge = Edge::start().await;
    let issuer = Issuer::new(Algorithm::ES256);
    let mut rule = json!({
        "issuer": ISSUER,
        "jwks": json!({ "keys": [issuer.public] }).to_string(),
        "fromHeaders": [{ "name": "x-token", "prefix": "T " }],
        "fromParams": ["token"],
        "fromCookies": ["session"],
        "outputPayloadToHeader": "x-claims",
        "outputClaimToHeaders": [{ "header": "x-user", "claim": "sub" }],
    });
    edge.apply(&[authentication(rule.clone())]).await;
    let token = issuer.sign(json!({}));
    let header = format!("T {token}");
    let answer = edge
        .get(&[("x-token", &header), ("x-user", "root")])
        .await
        .request();
    assert_eq!(answer["headers"]["x-user"], "ana");
    assert!(answer["headers"]["x-claims"].is_string() && answer["headers"]["x-token"].is_null());
    let answer = edge
        .get(&[("x-user", "root"), ("x-claims", "e30")])
        .await
        .request();
    assert_eq!(
        (&answer["headers"]["x-user"], &answer["headers"]["x-claims"]),
        (&Value::Null, &Value::Null)
    );
    // A preflight request skips the validation.
    let answer = edge.send_preflight("x-user", "root").await.request();
    assert!(
        answer["headers"]["origin"].is_string() && answer["headers"]["x-user"].is_null(),
        "{answer}"
    );
    let cookie = format!("session={token}");
    assert_eq!(
        edge.get(&[("cookie", &cookie)]).await.request()["headers"]["x-user"],
        "ana"
    );
    assert_eq!(
        edge.get_path(&format!("/?token={token}")).await.request()["headers"]["x-user"],
        "ana"
    );

    rule["forwardOriginalToken"] = true.into();
    edge.apply(&[authentication(rule)]).await;
    assert_eq!(
        edge.get(&[("x-token", &header)]).await.request()["headers"]["x-token"],
        header
    );
}
