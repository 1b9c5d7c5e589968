//! The reader with an API server that answers by the name of the object.

use std::sync::atomic::{AtomicBool, Ordering};

use federation_kit::drain::{self, DrainTrigger};
use kube::client::Body;

use super::*;

/// No answer comes for `slow-*`, and an error for `failing-*`. Other objects exist once `exists` is
/// set. `unreachable` has no connection.
fn client(exists: Arc<AtomicBool>) -> Client {
    let server = tower::service_fn(move |request: http::Request<Body>| {
        let exists = exists.load(Ordering::Relaxed);
        async move {
            let (_, name) = request.uri().path().rsplit_once('/').unwrap();
            let status = match name.split('-').next().unwrap() {
                "slow" => std::future::pending().await,
                "unreachable" => return Err("connection refused".to_owned()),
                "failing" => 500,
                _ if exists => 200,
                _ => 404,
            };

            Ok(http::Response::builder()
                .status(status)
                .body(Body::from(b"{}".to_vec()))
                .unwrap())
        }
    });

    Client::new(server, "demo")
}

struct Reader {
    wanted: watch::Sender<References>,
    contents: watch::Receiver<Arc<Contents>>,
    exists: Arc<AtomicBool>,
    _drain: DrainTrigger,
}

impl Reader {
    fn start() -> Self {
        let wanted = watch::Sender::default();
        let exists = Arc::<AtomicBool>::default();
        let (sender, contents) = watch::channel(Arc::default());
        let (trigger, watcher) = drain::channel();

        tokio::spawn(run(
            client(exists.clone()),
            wanted.subscribe(),
            sender,
            watcher,
        ));

        Self {
            wanted,
            contents,
            exists,
            _drain: trigger,
        }
    }

    fn want(&self, keys: impl IntoIterator<Item = String>) {
        let keys = keys.into_iter().map(ObjectKey::from);
        self.wanted.send_modify(|all| {
            all.extend(keys.map(|key| (key.namespace.clone(), Reference::Parameters(key))))
        });
    }

    /// Whether the text of the content has `expected` within `seconds`.
    async fn has(&mut self, key: &str, expected: &str, seconds: u64) -> bool {
        let key = ObjectKey::from(key.to_owned());
        let found = self
            .contents
            .wait_for(|all| format!("{:?}", all.parameters.get(&key)).contains(expected));
        tokio::time::timeout(Duration::from_secs(seconds), found)
            .await
            .is_ok()
    }
}

#[tokio::test(start_paused = true)]
async fn slow_and_failing_references_delay_no_others_and_become_invalid() {
    let mut reader = Reader::start();
    reader.want((0..300).flat_map(|index| {
        ["slow", "failing", "missing"].map(|name| format!("team/{name}-{index}"))
    }));
    reader.want(["web/own".to_owned()]);
    assert!(reader.has("web/own", "does not exist", 1).await);
    reader.exists.store(true, Ordering::Relaxed);
    assert!(reader.has("web/own", "Ok", 2).await);
    reader.want(["team/later".to_owned()]);
    assert!(reader.has("team/later", "Ok", 4).await);

    assert!(!reader.has("team/slow-0", "Some", 10).await);
    for key in ["team/slow-0", "team/slow-299", "team/failing-0"] {
        assert!(
            reader.has(key, "no answer", DEADLINE.as_secs()).await,
            "{key}"
        );
    }
    assert!(reader.has("web/own", "Ok", 0).await);
    reader.exists.store(false, Ordering::Relaxed);
    assert!(reader.has("web/own", "does not exist", 11).await);
    reader.wanted.send_replace(References::new());
    assert!(reader.has("web/own", "None", 1).await);
}

#[tokio::test(start_paused = true)]
async fn reference_stays_unread_while_the_api_server_is_unreachable() {
    let mut reader = Reader::start();
    reader.want(["web/unreachable".to_owned()]);
    assert!(!reader.has("web/unreachable", "Some", 600).await);
}

#[tokio::test]
async fn invalid_name_is_an_error_without_a_request() {
    let client = client(Arc::default());

    for name in [
        "my-cert ",
        "../../shop/secrets/private",
        "a?watch=true",
        "..",
        "",
    ] {
        let key = ObjectKey {
            namespace: "demo".into(),
            name: name.into(),
        };
        let result = read(&client, &Reference::Certificate(key)).await;
        assert!(
            matches!(&result, Ok(Err(error)) if error.contains("invalid name")),
            "{name:?}: {result:?}"
        );
    }
}

const CA: &str = "-----BEGIN CERTIFICATE-----
MIIBTzCB9qADAgECAhQrIB7SOIlxChE3c2cCmhYCdPYxtTAKBggqhkjOPQQDAjAN
MQswCQYDVQQDDAJjYTAgFw0yNjEyMzAxNzAzNDlaGA8yMTI2MTIwNjE3MDM0OVow
DTELMAkGA1UEAwwCY2EwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNCAARvp8w22a0m
+9HaSPHBmh4qvraPExIS0wKrAIWdLsnJ/WmsMRs2/b6tP4tKmZZctJXV2FR9hwug
VTgW1bT6Mr9DozIwMDAPBgNVHRMBAf8EBTADAQH/MB0GA1UdDgQWBBR20+/NgpXm
84qp1dvTx/DdJH2WgjAKBggqhkjOPQQDAgNIADBFAiEAtReh47w20nFaz90DwDB/
IJ5DWobUkVcCVsrHRYelE90CIEi0bBW57AsiVODoYjKslTpx8v+0pxLM6kUWpxdl
gvtj
-----END CERTIFICATE-----
";
const CRL: &str = "-----BEGIN X509 CRL-----
MIG9MGUCAQEwCgYIKoZIzj0EAwIwDTELMAkGA1UEAwwCY2EXDTI2MTIzMDE3MDM0
OVoYDzIxMjYxMjA2MTcwMzQ5WjAVMBMCAhSrFw0yNjEyMzAxNzAzNDlaoA4wDDAK
BgNVHRQEAwIBATAKBggqhkjOPQQDAgNIADBFAiB8LMPUElOLDY61H3hgswr/NldE
OzbGlXZoMmUebvfuogIhAK/QezmalNCAUlRVNoG2pPLRKxKixD0rHFFvHaVcLizM
-----END X509 CRL-----
";

#[test]
fn revocation_list_follows_the_ca_certificates_or_makes_them_invalid() {
    let both = Some(format!("{CA}{CRL}"));
    for (key, list, expected) in [
        ("ca.crl", CRL.to_owned(), both.clone()),
        ("crl", format!("{CRL}{CA}"), both),
        ("crl", String::new(), Some(CA.to_owned())),
        ("ca.crl", "not PEM".to_owned(), None),
        ("ca.crl", CA.replace("CERTIFICATE", "X509 CRL"), None),
    ] {
        let data = [
            ("ca.crt", String::new()),
            ("cacert", CA.to_owned()),
            (key, list),
        ];

        let data = data.map(|(key, text)| (key.to_owned(), text)).into();
        assert_eq!(
            authorities_with_revocations(&data).ok(),
            expected,
            "{data:?}"
        );
    }
}

#[test]
fn ca_certificate_must_be_x509() {
    let pem = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    assert!(authorities(&[("ca.crt".to_owned(), pem.to_owned())].into()).is_err());
}
