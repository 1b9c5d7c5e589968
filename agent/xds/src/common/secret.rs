//! SDS: the certificate of an Envoy, and the trust bundles for its peers. The secrets have the same
//! names as SPIRE's, so that an Envoy configured for SPIRE works with the agent, and the reverse.

use agent_data_plane::Trust;
use agent_envoy_api::envoy::extensions::transport_sockets::tls::v3 as tls;
use federation_model::bundle::CaCertificate;
use federation_model::{Bundle, TrustDomain};
use federation_trust::bundle_set::bundle_to_pem;
use federation_trust::{BundleSet, Identity};
use tls::spiffe_cert_validator_config::TrustDomain as DomainBundle;

use super::messages::{extension, inline};

/// The certificate and key of the Envoy.
pub const DEFAULT: &str = "default";
/// The CA certificates of the cluster's own trust domain.
pub const ROOT_CA: &str = "ROOTCA";
/// The CA certificates of all trust domains. Each validates only certificates of its own domain.
pub const ALL: &str = "ALL";

/// The name of the secret with the CA certificates of one trust domain.
pub(crate) fn bundle_name(domain: &TrustDomain) -> String {
    format!("spiffe://{domain}")
}

/// The reverse of [`bundle_name`]. `None` for other secrets.
pub(crate) fn trust_domain(secret: &str) -> Option<TrustDomain> {
    secret.strip_prefix("spiffe://")?.parse().ok()
}

/// The certificate and key of the Envoy, under the names `default` and its SPIFFE id.
pub fn certificates(identity: &Identity) -> Vec<tls::Secret> {
    let (chain, key) = identity.to_pem();
    let certificate = tls::TlsCertificate {
        certificate_chain: Some(inline(chain)),
        private_key: Some(inline(key.to_string())),
        ..tls::TlsCertificate::default()
    };

    let named = |name| {
        let certificate = tls::secret::Type::TlsCertificate(certificate.clone());
        tls::Secret {
            name,
            r#type: Some(certificate),
        }
    };

    [DEFAULT.to_owned(), identity.id().to_string()]
        .map(named)
        .into()
}

/// The validation contexts of all Envoys: one per trust domain, `ROOTCA` and `ALL`.
pub fn validation_contexts(trust: &Trust) -> Vec<tls::Secret> {
    let domains: Vec<DomainBundle> = trust
        .bundles
        .iter()
        .filter_map(|(domain, bundle)| domain_bundle(domain, bundle))
        .collect();

    let mut secrets = Vec::new();
    for domain in &domains {
        secrets.push(validation_context(
            format!("spiffe://{}", domain.name),
            vec![domain.clone()],
        ));
        if domain.name == trust.trust_domain.as_str() {
            secrets.push(validation_context(ROOT_CA.to_owned(), vec![domain.clone()]));
        }
    }

    if !domains.is_empty() {
        // Envoy rejects a validator without trust domains.
        secrets.push(validation_context(ALL.to_owned(), domains));
    }

    secrets
}

/// An unnamed validation context that accepts no certificate. `None` if the local trust domain has
/// no valid CA.
///
/// Envoy rejects a validator without a CA. So it gets the local bundle, for a name that cannot be
/// the trust domain of a URI.
pub(crate) fn without_authorities(trust: &Trust) -> Option<tls::Secret> {
    let local = domain_bundle(&trust.trust_domain, trust.bundles.get(&trust.trust_domain)?)?;
    Some(validation_context(
        String::new(),
        vec![DomainBundle {
            name: "/none".to_owned(),
            ..local
        }],
    ))
}

/// Uses the SPIFFE validator, which checks a certificate only against the bundle for its first URI
/// name. With one list of trusted CAs, every cluster could issue certificates for all others.
fn validation_context(name: String, trust_domains: Vec<DomainBundle>) -> tls::Secret {
    let config = tls::SpiffeCertValidatorConfig {
        trust_domains,
        ..tls::SpiffeCertValidatorConfig::default()
    };
    let context = tls::CertificateValidationContext {
        custom_validator_config: Some(extension("envoy.tls.cert_validator.spiffe", &config)),
        ..tls::CertificateValidationContext::default()
    };

    tls::Secret {
        name,
        r#type: Some(tls::secret::Type::ValidationContext(context)),
    }
}

/// Why Envoys reject certificates that `bundle` allows.
pub fn bundle_problems(bundle: &Bundle) -> Vec<String> {
    let domain = &bundle.trust_domain;
    let left_out = bundle
        .authorities
        .iter()
        .filter_map(|ca| ca_problem(bundle, ca));
    let left_out = left_out.map(|problem| format!("a CA of {domain} is left out: {problem}"));

    let unmatched = super::server_ids::with_too_many_revocations(bundle).into_iter();
    let unmatched = unmatched.map(|namespace| {
        format!("{namespace} has too many revoked identities, so Envoys accept none of its servers; list the identities in its exports")
    });
    left_out.chain(unmatched).collect()
}

fn ca_problem(bundle: &Bundle, ca: &CaCertificate) -> Option<String> {
    let alone = Bundle {
        authorities: vec![ca.clone()],
        ..bundle.clone()
    };
    if let Some((_, problem)) = BundleSet::from_bundles([&alone]).1.first() {
        return Some(problem.to_string());
    }

    if !super::strict_der::is_certificate(&ca.0) {
        return Some("its certificate is not valid DER; issue it again".to_owned());
    }

    None
}

/// The valid CA certificates of a trust domain; `None` if there are none, so that its certificates
/// are rejected. Envoy would reject the whole secret for one invalid CA certificate.
fn domain_bundle(domain: &TrustDomain, bundle: &Bundle) -> Option<DomainBundle> {
    let with = |authorities| Bundle {
        authorities,
        ..bundle.clone()
    };
    let is_valid = |ca: &&CaCertificate| match ca_problem(bundle, ca) {
        Some(problem) => {
            tracing::warn!(%domain, problem, "Envoys do not trust a CA");
            false
        }
        None => true,
    };

    let valid: Vec<CaCertificate> = bundle
        .authorities
        .iter()
        .filter(is_valid)
        .cloned()
        .collect();
    if valid.is_empty() {
        return None;
    }

    Some(DomainBundle {
        name: domain.to_string(),
        trust_bundle: Some(inline(bundle_to_pem(&with(valid)))),
        ..DomainBundle::default()
    })
}
