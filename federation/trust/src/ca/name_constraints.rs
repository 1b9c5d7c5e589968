//! The name constraints that a CA really has. An issuer can drop those of the request.

use std::fmt;
use std::net::IpAddr;

use x509_parser::extensions::{GeneralName, GeneralSubtree};

use super::CaChain;
use crate::svid::parse_certificate;

/// The constraints of a CA and of its issuers, such as `DNS:svc`. Those of each issuer apply too.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NameConstraints {
    permitted: Vec<String>,
    excluded: Vec<String>,
}

impl CaChain {
    pub fn name_constraints(&self) -> NameConstraints {
        let mut found = NameConstraints::default();

        for der in self.certificates() {
            let Ok(certificate) = parse_certificate(der) else {
                continue;
            };
            let Ok(Some(extension)) = certificate.name_constraints() else {
                continue;
            };

            add(&mut found.permitted, &extension.value.permitted_subtrees);
            add(&mut found.excluded, &extension.value.excluded_subtrees);
        }
        found
    }
}

impl NameConstraints {
    /// Whether the CA may sign only the host names of certain domains.
    pub fn limits_host_names(&self) -> bool {
        self.permitted.iter().any(|name| name.starts_with("DNS:"))
    }
}

fn add(names: &mut Vec<String>, subtrees: &Option<Vec<GeneralSubtree<'_>>>) {
    for subtree in subtrees.iter().flatten() {
        let name = describe(&subtree.base);
        if !names.contains(&name) {
            names.push(name);
        }
    }
}

/// The prefixes are those of OpenSSL.
fn describe(name: &GeneralName<'_>) -> String {
    match name {
        GeneralName::DNSName(domain) => format!("DNS:{domain}"),
        GeneralName::RFC822Name(domain) => format!("email:{domain}"),
        GeneralName::URI(domain) => format!("URI:{domain}"),
        GeneralName::IPAddress(bytes) => format!("IP:{}", describe_range(bytes)),
        other => other.to_string(),
    }
}

/// `bytes` has an address, followed by its mask.
fn describe_range(bytes: &[u8]) -> String {
    let (address, mask) = bytes.split_at(bytes.len() / 2);
    let length: u32 = mask.iter().map(|byte| byte.count_ones()).sum();

    let v4 = <[u8; 4]>::try_from(address).map(IpAddr::from);
    let v6 = <[u8; 16]>::try_from(address).map(IpAddr::from);
    match v4.or(v6) {
        Ok(address) => format!("{address}/{length}"),
        Err(_) => hex::encode(bytes),
    }
}

/// Empty if there are no constraints.
impl fmt::Display for NameConstraints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::new();
        if !self.permitted.is_empty() {
            parts.push(format!("permits {}", self.permitted.join(", ")));
        }
        if !self.excluded.is_empty() {
            parts.push(format!("excludes {}", self.excluded.join(", ")));
        }
        f.write_str(&parts.join("; "))
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use crate::Lifetime;
    use crate::ca::{KeyKind, RootCa};

    #[test]
    fn chain_reports_the_constraints_that_its_ca_has() {
        let lifetime = Lifetime::starting_at(SystemTime::now(), Duration::from_secs(3_600));
        let constraints = |is_constrained| {
            let root = RootCa::create(KeyKind::EcdsaP256, lifetime).unwrap();
            let root = root.with_name_constraints(is_constrained);
            let ca = root.issue(&"east.lab".parse().unwrap(), KeyKind::EcdsaP256, lifetime);
            ca.unwrap().chain().name_constraints()
        };

        assert!(constraints(true).limits_host_names());
        assert_eq!(
            constraints(true).to_string(),
            "permits DNS:svc, DNS:cluster.local, email:invalid; excludes IP:0.0.0.0/0, IP:::/0"
        );
        assert!(!constraints(false).limits_host_names());
        assert_eq!(constraints(false).to_string(), "");
    }
}
