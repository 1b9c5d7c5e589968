//! The issuer and the root of a CA. Its bundle shows neither, because an anchor is self-signed.

use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;

use super::CaChain;
use crate::svid::parse_certificate;

/// Where the certificate of a CA comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CaOrigin {
    /// The distinguished name of its issuer.
    pub issuer: String,
    /// The distinguished name of its root. If the chain lacks the root: of the last issuer that it
    /// names.
    pub root: String,
    /// The key identifier of that root in hex; empty if the certificates have none.
    pub root_key_id: String,
}

impl CaChain {
    /// `None` if the CA is self-signed.
    pub fn origin(&self) -> Option<CaOrigin> {
        if self.root() == Some(self.ca()) {
            return None;
        }

        let own = parse_certificate(self.ca()).ok()?;
        let below_root = parse_certificate(self.presented().last()?).ok()?;

        Some(CaOrigin {
            issuer: own.issuer().to_string(),
            root: below_root.issuer().to_string(),
            root_key_id: authority_key_id(&below_root).unwrap_or_default(),
        })
    }
}

fn authority_key_id(certificate: &X509Certificate<'_>) -> Option<String> {
    certificate
        .extensions()
        .iter()
        .find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::AuthorityKeyIdentifier(id) => {
                Some(hex::encode(id.key_identifier.as_ref()?.0))
            }
            _ => None,
        })
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use crate::ca::{KeyKind, RootCa};
    use crate::{DomainCa, Lifetime};

    #[test]
    fn cas_have_the_same_origin_only_under_the_same_root() {
        let lifetime = Lifetime::starting_at(SystemTime::now(), Duration::from_secs(3_600));
        let [one, other] = [(); 2].map(|()| RootCa::create(KeyKind::EcdsaP256, lifetime).unwrap());
        let origin = |root: &RootCa, domain: &str| {
            let ca = root.issue(&domain.parse().unwrap(), KeyKind::EcdsaP256, lifetime);
            ca.unwrap().chain().origin().unwrap()
        };

        assert_eq!(origin(&one, "east.lab"), origin(&one, "west.lab"));
        assert_ne!(origin(&one, "east.lab"), origin(&other, "east.lab"));

        let self_signed = DomainCa::create(&"east.lab".parse().unwrap(), lifetime).unwrap();
        assert_eq!(self_signed.chain().origin(), None);
    }
}
