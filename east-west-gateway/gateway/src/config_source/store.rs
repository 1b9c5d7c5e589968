//! The gateway's files: the last good configuration, the certificate with its key, and the
//! addresses of pods and nodes.
//!
//! The agent can provide them again. An invalid file is therefore logged, ignored, and replaced
//! later.
//!
//! The configuration file has a header, a whole configuration, and its patches. Each message is
//! prefixed with its length.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use agent_api::{MAX_LOCAL_MESSAGE_BYTES, gateway as wire};
use federation_kit::files::{self, FileError};
use federation_trust::{Identity, TrustError};
use ipnet::IpNet;
use prost::Message;

use crate::applied_config::AppliedConfig;

/// Readable only by the gateway's user, because one file contains a private key.
const MODE: u32 = 0o600;
/// First line of the configuration file. The number changes with the format.
const HEADER: &[u8] = b"isthmus-gateway configuration 2\n";
/// Format 1 has one message without a length.
const HEADER_1: &[u8] = b"isthmus-gateway configuration 1\n";
/// Maximum size of the patches in the file, in bytes. It bounds the time of a start.
const MAX_PATCHES: usize = 256 * 1024;
/// The header without the format number.
const HEADER_NAME: &[u8] = b"isthmus-gateway configuration ";
/// First line of the address file. One range follows on each line. An empty file means that the
/// agent has no list.
const ADDRESSES_HEADER: &str = "isthmus-gateway addresses 1\n";
/// Start of the private key in the identity file.
const KEY_START: &str = "-----BEGIN PRIVATE KEY-----";
/// Maximum size of the identity file, in bytes.
const MAX_IDENTITY: u64 = 256 * 1024;

/// Why a file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The file cannot be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// The file has no valid header.
    #[error("{} is not a gateway configuration", .0.display())]
    UnknownFormat(PathBuf),
    /// The file has another format version.
    #[error("{} has the format of another gateway version", .0.display())]
    Version(PathBuf),
    /// The file is truncated or damaged.
    #[error("{} is damaged", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The decoding error.
        #[source]
        source: prost::DecodeError,
    },
    /// The file contains no valid certificate and key.
    #[error("{} contains no valid certificate and key", path.display())]
    Identity {
        /// The file.
        path: PathBuf,
        /// The reason.
        #[source]
        source: TrustError,
    },
}

/// The files in the data directory.
#[derive(Debug, Clone)]
pub struct Store {
    configuration: PathBuf,
    identity: PathBuf,
    local_addresses: PathBuf,
    /// Bytes of patches that may still be appended. 0 unless the last write of this process
    /// succeeded.
    room: usize,
}

impl Store {
    /// Opens the data directory and creates it if necessary.
    pub fn open(data_dir: &Path) -> Result<Self, FileError> {
        files::create_private_dir(data_dir)?;
        Ok(Self {
            configuration: data_dir.join("configuration"),
            identity: data_dir.join("identity.pem"),
            local_addresses: data_dir.join("local-addresses"),
            room: 0,
        })
    }

    /// Stores `applied`, which results from `patch` if there is one.
    pub fn save_configuration(
        &mut self,
        applied: &AppliedConfig,
        patch: Option<&wire::GatewayConfig>,
    ) -> Result<(), FileError> {
        let room = std::mem::take(&mut self.room);
        self.room = match patch.map(Message::encode_length_delimited_to_vec) {
            Some(patch) if patch.len() <= room => {
                files::append(&self.configuration, &patch)?;
                room - patch.len()
            }
            _ => {
                let whole = wire::GatewayConfig {
                    version: applied.version.clone(),
                    ..(&applied.config).into()
                };
                let bytes = [HEADER, &whole.encode_length_delimited_to_vec()].concat();
                files::write_atomic(&self.configuration, &bytes, MODE)?;
                MAX_PATCHES
            }
        };

        Ok(())
    }

    /// Loads the stored configuration and its patches. The list is empty if there is no file.
    pub fn load_configuration(&self) -> Result<Vec<wire::GatewayConfig>, StoreError> {
        let path = &self.configuration;
        let max_bytes = (MAX_LOCAL_MESSAGE_BYTES + 2 * MAX_PATCHES) as u64;
        let Some(bytes) = if_exists(files::read_bounded(path, max_bytes))? else {
            return Ok(Vec::new());
        };

        let damaged = |source| StoreError::Damaged {
            path: path.clone(),
            source,
        };

        if let Some(mut rest) = bytes.strip_prefix(HEADER) {
            let whole = wire::GatewayConfig::decode_length_delimited(&mut rest).map_err(damaged)?;
            // A crash can leave a part of the last patch, which was never applied.
            let next = || wire::GatewayConfig::decode_length_delimited(&mut rest).ok();
            let patches =
                std::iter::from_fn(next).take_while(|patch| !patch.base_version.is_empty());
            Ok(std::iter::once(whole).chain(patches).collect())
        } else if let Some(whole) = bytes.strip_prefix(HEADER_1) {
            Ok(vec![wire::GatewayConfig::decode(whole).map_err(damaged)?])
        } else if bytes.starts_with(HEADER_NAME) {
            Err(StoreError::Version(path.clone()))
        } else {
            Err(StoreError::UnknownFormat(path.clone()))
        }
    }

    /// Stores the addresses that may use imports, or that there is no such list.
    pub fn save_local_addresses(&self, listed: Option<&BTreeSet<IpNet>>) -> Result<(), FileError> {
        let mut text = String::new();
        if let Some(listed) = listed {
            text.push_str(ADDRESSES_HEADER);
            text.extend(listed.iter().map(|range| format!("{range}\n")));
        }
        files::write_atomic(&self.local_addresses, text.as_bytes(), MODE)
    }

    /// Loads these addresses. A damaged line allows no address.
    pub fn load_local_addresses(&self) -> Result<Option<BTreeSet<IpNet>>, FileError> {
        let bytes = if_exists(files::read_bounded(
            &self.local_addresses,
            MAX_LOCAL_MESSAGE_BYTES as u64,
        ))?
        .unwrap_or_default();
        if bytes.is_empty() {
            return Ok(None);
        }

        let text = String::from_utf8_lossy(&bytes);
        Ok(Some(
            text.lines()
                .skip(1)
                .filter_map(|line| line.parse().ok())
                .collect(),
        ))
    }

    /// Stores an identity. The certificate and its key share one file, so they always match.
    pub fn save_identity(&self, identity: &Identity) -> Result<(), FileError> {
        let (chain, key) = identity.to_pem();
        let text = zeroize::Zeroizing::new(format!("{chain}{}", *key));
        files::write_atomic(&self.identity, text.as_bytes(), MODE)
    }

    /// Loads the stored identity, if there is one.
    pub fn load_identity(&self) -> Result<Option<Identity>, StoreError> {
        let Some(bytes) = if_exists(files::read_bounded(&self.identity, MAX_IDENTITY))? else {
            return Ok(None);
        };

        let bytes = zeroize::Zeroizing::new(bytes);
        let text = String::from_utf8_lossy(&bytes);
        let (chain, key) = text.split_at(text.find(KEY_START).unwrap_or(text.len()));

        Identity::from_pem(chain, key)
            .map(Some)
            .map_err(|source| StoreError::Identity {
                path: self.identity.clone(),
                source,
            })
    }
}

fn if_exists(read: Result<Vec<u8>, FileError>) -> Result<Option<Vec<u8>>, FileError> {
    match read {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests;
