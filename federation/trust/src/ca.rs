//! CA certificates that operators create or provide. Errors explain how to fix the certificate.

mod certificate_info;
mod chain;
mod key_kind;
mod name_constraints;
mod origin;
mod problem;
mod root;
mod signature;

pub use self::certificate_info::{CertificateInfo, CertificateKind, CertificateWarning, inspect};
pub(crate) use self::chain::path_len;
pub use self::chain::{CaChain, MAX_CA_CHAIN};
pub use self::key_kind::{InvalidKeyKind, KeyKind};
pub use self::name_constraints::NameConstraints;
pub use self::origin::CaOrigin;
pub use self::problem::{CaChainError, CaProblem};
pub use self::root::RootCa;
