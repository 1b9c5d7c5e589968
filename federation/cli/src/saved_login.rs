//! The directory `login` in `--home`: the files of `--identity`, and the addresses of the servers.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::SystemTime;

use federation_model::User;
use federation_model::ids::format_unix_seconds;
use federation_model::user::ServerAccess;
use federation_trust::Identity;
use federation_trust::svid::Svid;
use federation_trust::user::read_user;

use crate::failure::{Failure, Kind};
use crate::home::Home;
use crate::kubectl::Cluster;
use crate::verbs::ca::{OutputDir, read};

/// One address on each line.
const SERVERS_FILE: &str = "servers";
/// The clusters of the servers that this machine cannot reach directly, by address. JSON.
const TUNNELS_FILE: &str = "tunnels.json";

#[derive(Debug)]
pub(crate) struct SavedLogin {
    pub(crate) directory: PathBuf,
    pub(crate) servers: Vec<String>,
    pub(crate) tunnels: BTreeMap<String, Cluster>,
}

impl SavedLogin {
    pub(crate) fn find(home: &Home) -> Option<Self> {
        let directory = directory(home);
        let servers = read(&directory.join(SERVERS_FILE)).ok()?;

        let tunnels = read(&directory.join(TUNNELS_FILE)).unwrap_or_default();

        Some(Self {
            tunnels: serde_json::from_str(&tunnels).unwrap_or_default(),
            servers: servers.split_whitespace().map(str::to_owned).collect(),
            directory,
        })
    }

    pub(crate) fn save(
        home: &Home,
        identity: &Identity,
        access: &ServerAccess,
        tunnels: &BTreeMap<String, Cluster>,
    ) -> Result<(), Failure> {
        let (chain, key) = identity.to_pem();
        let out = OutputDir {
            path: &directory(home),
            overwrite: true,
        };

        out.write(&[
            ("key.pem", &key),
            ("cert.pem", &chain),
            ("ca.pem", &access.ca),
            (SERVERS_FILE, &format!("{}\n", access.servers.join("\n"))),
            (TUNNELS_FILE, &format!("{:#}\n", serde_json::json!(tunnels))),
        ])
        .map(drop)
    }

    /// Returns whether there was a login.
    pub(crate) fn delete(home: &Home) -> Result<bool, Failure> {
        match fs::remove_dir_all(directory(home)) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) => Err(Failure::from_io(error)),
        }
    }
}

fn directory(home: &Home) -> PathBuf {
    home.0.join("login")
}

/// The user of a certificate. `None` for another kind of identity.
pub(crate) fn user_of(identity: &Identity) -> Option<User> {
    let leaf = Svid::parse(identity.chain().first()?).ok()?;
    read_user(
        leaf.id.trust_domain(),
        &leaf.id,
        leaf.description.as_deref(),
    )
    .ok()?
}

/// Whether the certificate is from `isthmus login`.
pub(crate) fn is_login(identity: &Identity) -> bool {
    user_of(identity).is_some_and(|user| user.login.is_some())
}

/// An expired login does not fall back to an offline certificate, which can have a higher role.
pub(crate) fn check_not_expired(identity: &Identity) -> Result<(), Failure> {
    if identity.not_after() > SystemTime::now() {
        return Ok(());
    }

    let cause = format!(
        "the login expired at {}",
        format_unix_seconds(identity.lifetime().not_after)
    );
    Err(Failure::new(Kind::NotAuthorized, cause)
        .hint("isthmus login; or, to use the certificate of `isthmus install`: isthmus logout"))
}
