//! What the serial number of a certificate says about its identity and its CA.
//!
//! No component lists the issued certificates, and their issuer can be off when an operator revokes
//! one. So the serial number itself has hashes of both. Certificates contain this format, so it
//! cannot change.

use std::num::NonZeroU64;

use super::Serial;
use crate::bundle::{Bundle, CaCertificate};
use crate::endpoint_list::stable_hash;
use crate::spiffe_id::SpiffeId;

/// The first bytes of such a serial number. They keep it positive.
const PREFIX: [u8; 2] = [0x49, 0x53];

/// One identity under one CA.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Holder {
    /// Bytes of the CA's public key, which each certificate of that CA contains.
    ca_key: [u8; 3],
    namespace: [u8; 2],
    identity: [u8; 5],
}

impl Holder {
    /// `ca_key` is the public key of the CA, as in its certificate.
    pub fn new(ca_key: &[u8], id: &SpiffeId) -> Self {
        // All RSA keys have the same first and last bytes.
        let (_, second_half) = ca_key.split_at(ca_key.len() / 2);

        Self {
            ca_key: first_bytes(second_half),
            namespace: hash(id.namespace().unwrap_or_default()),
            identity: hash(&id.to_string()),
        }
    }

    /// `None` for a certificate of a CA, of another issuer, or of release 0.5 and earlier.
    pub fn from_serial(serial: &Serial) -> Option<Self> {
        let fields = serial.as_bytes().strip_prefix(&PREFIX)?;
        let (&ca_key, fields) = fields.split_first_chunk()?;
        let (&namespace, fields) = fields.split_first_chunk()?;
        let (&identity, random) = fields.split_first_chunk()?;
        if random.len() != size_of::<u64>() {
            return None;
        }

        Some(Self {
            ca_key,
            namespace,
            identity,
        })
    }

    /// The serial number of a new certificate.
    pub fn serial(self, random: NonZeroU64) -> Serial {
        self.encode(random.get())
    }

    /// A serial number that no certificate has. Its revocation makes Envoys reject all servers with
    /// the identity, for as long as the CA is trusted. They cannot reject a single certificate.
    pub fn all_servers(self) -> Serial {
        self.encode(0)
    }

    /// The holders whose servers `bundle` blocks at present.
    pub fn blocked_by(bundle: &Bundle) -> impl Iterator<Item = Self> {
        bundle.revoked_serials().filter_map(|serial| {
            let holder = Self::from_serial(serial)?;
            (holder.all_servers() == *serial && holder.is_trusted_by(bundle)).then_some(holder)
        })
    }

    pub fn has_identity(self, id: &SpiffeId) -> bool {
        self.identity == hash(&id.to_string())
    }

    pub fn is_in_namespace(self, namespace: &str) -> bool {
        self.namespace == hash(namespace)
    }

    pub fn has_issuer(self, ca: &CaCertificate) -> bool {
        ca.0.windows(self.ca_key.len()).any(|it| it == self.ca_key)
    }

    /// Whether `bundle` still has the CA.
    pub fn is_trusted_by(self, bundle: &Bundle) -> bool {
        bundle.authorities.iter().any(|ca| self.has_issuer(ca))
    }

    fn encode(self, random: u64) -> Serial {
        let fields: [&[u8]; 5] = [
            &PREFIX,
            &self.ca_key,
            &self.namespace,
            &self.identity,
            &random.to_be_bytes(),
        ];
        Serial(fields.concat().into())
    }
}

fn hash<const N: usize>(text: &str) -> [u8; N] {
    first_bytes(&stable_hash(&[text]).to_be_bytes())
}

fn first_bytes<const N: usize>(bytes: &[u8]) -> [u8; N] {
    bytes.first_chunk().copied().unwrap_or([0; N])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::revocation::Revoked;
    use crate::testing::parse;

    const CA_KEY: [u8; 8] = [1, 2, 3, 4, 5, 6, 7, 8];

    fn holder() -> Holder {
        Holder::new(&CA_KEY, &parse("spiffe://west.lab/ns/shop/sa/cart"))
    }

    #[test]
    fn serial_number_names_its_identity_and_namespace() {
        let serial: Serial = parse(&holder().serial(NonZeroU64::MAX).to_string());
        let holder = Holder::from_serial(&serial).unwrap();

        assert!(holder.has_identity(&parse("spiffe://west.lab/ns/shop/sa/cart")));
        assert!(!holder.has_identity(&parse("spiffe://west.lab/ns/shop/sa/web")));
        assert!(holder.is_in_namespace("shop") && !holder.is_in_namespace("demo"));
        assert_eq!(Holder::from_serial(&parse(&"4953".repeat(8))), None);
    }

    #[test]
    fn servers_are_blocked_only_while_their_ca_is_trusted() {
        let blocked = |serial: Serial, ca: &[u8]| {
            let mut bundle = Bundle::new(parse("west.lab"), vec![CaCertificate(ca.into())], 1, 0);
            bundle.revoked.insert(Revoked::Certificate(serial));
            Vec::from_iter(Holder::blocked_by(&bundle))
        };

        assert_eq!(blocked(holder().all_servers(), &CA_KEY), [holder()]);
        assert_eq!(blocked(holder().all_servers(), &[9; 8]), []);
        assert_eq!(blocked(holder().serial(NonZeroU64::MIN), &CA_KEY), []);
    }
}
