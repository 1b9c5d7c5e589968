//! The sources of CA certificates.

use std::io;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use federation_model::TrustDomain;
use federation_trust::{DomainCa, PrivateKey, TrustError};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// The signing command is killed after this time.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Number of characters that an error shows from the end of standard error.
const MAX_STDERR: usize = 300;

/// How the CA of the cluster's trust domain is created.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum CaSource {
    /// The agent creates a self-signed CA.
    #[default]
    SelfSigned,
    /// An operator provides files.
    Files {
        /// The certificate chain up to the root, PEM.
        cert: PathBuf,
        /// The private key, PEM.
        key: PathBuf,
    },
    /// The agent creates the key, and a command has the certificate signed.
    Command(SigningCommand),
}

/// A command that has a CA certificate signed, for example by Vault, step, cert-manager or
/// `isthmus ca sign`.
///
/// It reads a certificate request (PKCS#10, PEM) from standard input and the trust domain from
/// `ISTHMUS_TRUST_DOMAIN`. It prints the certificate chain up to the root (PEM).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SigningCommand {
    pub program: PathBuf,
    pub arguments: Vec<String>,
}

/// The signing command did not return a usable CA certificate.
#[derive(Debug, thiserror::Error)]
pub enum SigningError {
    /// The command could not be started.
    #[error("{} cannot be run", .0.display())]
    Run(PathBuf, #[source] io::Error),
    /// The command was killed after the timeout.
    #[error("{} did not end within {TIMEOUT:?}", .0.display())]
    TimedOut(PathBuf),
    /// The command returned an error.
    #[error("{} failed with {status}: {stderr}", program.display())]
    Failed {
        program: PathBuf,
        /// Its exit status.
        status: std::process::ExitStatus,
        /// The end of its standard error.
        stderr: String,
    },
    /// The output is not a CA certificate for the trust domain and the requested key, or no request
    /// could be created.
    #[error("the certificate from {} cannot be used", .0.display())]
    Trust(PathBuf, #[source] TrustError),
}

impl SigningCommand {
    /// Creates a key for a new CA of `domain` and has its certificate signed.
    ///
    /// # Errors
    /// If the command fails or its output cannot be used.
    pub async fn create_ca(&self, domain: &TrustDomain) -> Result<DomainCa, SigningError> {
        let unusable = |error| SigningError::Trust(self.program.clone(), error);
        let key = PrivateKey::generate().map_err(unusable)?;
        let request = key.ca_request(domain).map_err(unusable)?;
        let output = tokio::time::timeout(TIMEOUT, self.run(domain, &request)).await;
        let output = output.map_err(|_| SigningError::TimedOut(self.program.clone()))?;
        let output = output.map_err(|error| SigningError::Run(self.program.clone(), error))?;

        if !output.status.success() {
            let stderr = String::from_utf8_lossy(&output.stderr);
            let skipped = stderr.chars().count().saturating_sub(MAX_STDERR);
            let stderr = stderr.trim_end().chars().skip(skipped).collect();
            return Err(SigningError::Failed {
                program: self.program.clone(),
                status: output.status,
                stderr,
            });
        }

        DomainCa::from_signed_request(domain, &String::from_utf8_lossy(&output.stdout), key)
            .map_err(unusable)
    }

    async fn run(&self, domain: &TrustDomain, request: &str) -> io::Result<std::process::Output> {
        let mut child = Command::new(&self.program)
            .args(&self.arguments)
            .env("ISTHMUS_TRUST_DOMAIN", domain.as_str())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;

        if let Some(mut input) = child.stdin.take() {
            // A command may end without reading its input. Its status and output decide.
            let _ = input.write_all(request.as_bytes()).await;
        }

        child.wait_with_output().await
    }
}
