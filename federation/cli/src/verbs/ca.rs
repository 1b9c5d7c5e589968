//! `ca`: creates, inspects and converts CAs and certificates in local files. Contacts no server,
//! prints no private key.

mod admin;
pub mod bundle;
mod ca_files;
mod init;
mod inspect;
mod issue;
mod output_dir;
mod server;
mod sign;
mod verify;

use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use federation_model::{TrustDomain, User};
use federation_trust::bundle_set::domain_in_pem;
use federation_trust::ca::{InvalidKeyKind, KeyKind};
use federation_trust::pem::text_of_file;
use federation_trust::{DomainCa, Lifetime, TrustError};
use serde::Serialize;
use zeroize::Zeroizing;

pub use self::admin::admin;
pub(crate) use self::ca_files::ca_in_secret;
pub use self::init::{init, init_offline};
pub use self::inspect::{Inspection, inspect};
pub use self::issue::{Options as IssueOptions, issue};
pub(crate) use self::issue::{secret_manifest, sign_new_ca};
pub use self::output_dir::OutputDir;
pub(crate) use self::server::{INTERMEDIATE_DAYS, Intermediate};
pub use self::verify::verify;
use crate::arguments::{CaCommand, CaOwnerArgs, Format};
use crate::client::error_chain;
use crate::failure::{Failure, Kind};
use crate::input;
use crate::output::{Report, note, print, write};

const DAY_SECONDS: u64 = 24 * 3600;
/// Maximum size of an input file in bytes.
const MAX_FILE_BYTES: u64 = 1024 * 1024;

/// A CA and the files that were written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct WrittenCa {
    /// Trust domain that the CA signs for.
    pub trust_domain: String,
    /// SHA-256 of the CA certificate. Join tokens contain that of the clusterset's CA.
    pub ca_sha256: String,
    /// The written files.
    pub files: Vec<PathBuf>,
}

impl WrittenCa {
    fn new(ca: &DomainCa, files: Vec<PathBuf>) -> Self {
        Self {
            trust_domain: ca.domain().to_string(),
            ca_sha256: ca.fingerprint_hex(),
            files,
        }
    }
}

impl Report for WrittenCa {
    fn to_text(&self) -> String {
        let mut text = format!(
            "Trust domain:  {}\nCA SHA-256:    {}\nFiles written:\n",
            self.trust_domain, self.ca_sha256
        );
        for file in &self.files {
            text.push_str(&format!("  {}\n", file.display()));
        }
        text
    }
}

/// Runs a subcommand.
pub fn run(command: CaCommand, output: Format) -> Result<(), Failure> {
    match command {
        CaCommand::Init {
            clusterset,
            key,
            offline,
            write,
        } => {
            let init = if offline { init_offline } else { init };
            print(&init(&clusterset, write.dir(), write.days, key)?, output)
        }
        CaCommand::Server {
            clusterset,
            ca,
            secret,
            out,
            days,
            force,
        } => {
            let out = OutputDir {
                path: &out,
                overwrite: force,
            };
            print(
                &Intermediate::issue(&clusterset, &ca, days)?.write(out, secret.as_deref())?,
                output,
            )
        }
        CaCommand::Issue {
            ca,
            owner,
            key,
            no_name_constraints,
            secret,
            write,
        } => {
            warn_of_other_clusterset(&ca, &owner);
            let options = issue::Options {
                domain: &trust_domain(owner)?,
                days: write.days,
                key_kind: key,
                constrains_names: !no_name_constraints,
                secret_namespace: secret.as_deref(),
            };
            print(&issue(&ca, &options, write.dir())?, output)
        }
        CaCommand::Sign {
            request,
            ca,
            owner,
            no_name_constraints,
            days,
        } => write(
            sign::sign(
                &ca,
                &trust_domain(owner)?,
                &request,
                days,
                !no_name_constraints,
            )?
            .as_bytes(),
        ),
        CaCommand::Admin {
            clusterset,
            ca,
            name,
            role,
            clusters,
            out,
            days,
            force,
        } => {
            let user = User {
                clusters: clusters.into_iter().collect(),
                ..User::new(name, role)
            };
            let out = OutputDir {
                path: &out,
                overwrite: force,
            };
            print(
                &admin::issue_user(&clusterset, &ca, &user, out, days)?,
                output,
            )
        }
        CaCommand::Inspect { paths } => {
            let report = inspect(&paths)?;
            print(&report, output)?;
            report.to_result()
        }
        CaCommand::Bundle {
            from,
            trust_domain,
            to,
            sequence,
            refresh_hint,
        } => {
            let options = bundle::Options {
                format: to,
                sequence,
                refresh_hint,
            };
            write(bundle::convert(&trust_domain, &from, options)?.as_bytes())
        }
        CaCommand::Verify {
            chain,
            trust_domain,
            bundle,
        } => print(&verify(&chain, &trust_domain, &bundle)?, output),
    }
}

fn trust_domain(owner: CaOwnerArgs) -> Result<TrustDomain, Failure> {
    let CaOwnerArgs {
        cluster,
        clusterset,
        trust_domain,
    } = owner;

    trust_domain
        .map_or_else(|| TrustDomain::of_cluster(&cluster, &clusterset), Ok)
        .map_err(|error| {
            Failure::new(
                Kind::Usage,
                format!("{cluster}.{clusterset} is not a valid trust domain: {error}"),
            )
            .hint("choose the trust domain with --trust-domain")
        })
}

/// Warns if the directory of `ca init` belongs to another clusterset. A shared root may sign for
/// both.
fn warn_of_other_clusterset(ca: &Path, owner: &CaOwnerArgs) {
    let found = read(&ca.join("ca.pem"))
        .ok()
        .and_then(|text| domain_in_pem(&text).ok()?);

    if let Some(found) =
        found.filter(|found| owner.trust_domain.is_none() && *found != owner.clusterset)
    {
        let ca = ca.display();
        let asked = &owner.clusterset;
        note(format_args!(
            "warning: {ca} belongs to clusterset {found}, and --clusterset is {asked}"
        ));
    }
}

fn lifetime(days: u64) -> Lifetime {
    Lifetime::starting_at(
        SystemTime::now(),
        Duration::from_secs(days.saturating_mul(DAY_SECONDS)),
    )
}

/// Reads a PEM, DER or other text file of at most [`MAX_FILE_BYTES`]; `-` is standard input.
pub(crate) fn read(path: &Path) -> Result<Zeroizing<String>, Failure> {
    text_of_file(input::read(path, MAX_FILE_BYTES)?).map_err(|error| input::unreadable(path, error))
}

/// A failure with an error and its causes in one line.
fn failure(context: impl std::fmt::Display, error: &dyn Error) -> Failure {
    Failure::new(Kind::Refused, format!("{context}: {}", error_chain(error)))
}

fn ca_failure(error: &TrustError) -> Failure {
    failure("cannot use the CA", error)
}

/// Parses a key type.
///
/// # Errors
/// When the type is not supported.
pub fn parse_key_kind(text: &str) -> Result<KeyKind, String> {
    text.parse()
        .map_err(|error: InvalidKeyKind| error.to_string())
}

#[cfg(test)]
mod tests;
