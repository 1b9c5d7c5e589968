//! Adds the service-account token to calls.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use federation_kit::exit::chain;
use federation_kit::files;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};
use zeroize::Zeroizing;

/// Maximum size of a token file, in bytes. Kubernetes tokens have about 1 KiB.
const MAX_TOKEN_BYTES: u64 = 16 * 1024;

/// Adds the token from a file to each call. The file is read each time, because the kubelet
/// replaces it.
#[derive(Debug, Clone)]
pub struct TokenInterceptor(Option<Arc<PathBuf>>);

impl TokenInterceptor {
    /// Calls without a token.
    pub(super) fn none() -> Self {
        Self(None)
    }

    /// Calls with the token in this file.
    pub(super) fn file(path: PathBuf) -> Self {
        Self(Some(Arc::new(path)))
    }
}

impl Interceptor for TokenInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(path) = &self.0 {
            let value = read(path).map_err(Status::unauthenticated)?;
            request.metadata_mut().insert("authorization", value);
        }
        Ok(request)
    }
}

/// Returns the header value, or an error without the content of the file.
fn read(path: &Path) -> Result<MetadataValue<Ascii>, String> {
    let file = path.display();
    let bytes = files::read_bounded(path, MAX_TOKEN_BYTES)
        .map_err(|error| format!("token: {}", chain(&error)))?;
    let bytes = Zeroizing::new(bytes);
    let text = str::from_utf8(&bytes)
        .map_err(|_| format!("token: {file} is not text"))?
        .trim();
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(format!("token: {file} contains no valid token"));
    }

    let header = Zeroizing::new(format!("Bearer {text}"));
    let mut value: MetadataValue<Ascii> = header
        .as_str()
        .try_into()
        .map_err(|_| format!("token: {file} contains no valid token"))?;

    // Hides the value in debug output of the request.
    value.set_sensitive(true);
    Ok(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_is_read_for_each_call_and_never_logged() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("token");
        let mut bearer = TokenInterceptor::file(path.clone());
        let missing = bearer.call(Request::new(())).unwrap_err();
        assert!(missing.message().contains("token"), "{missing}");

        for token in ["first", "second"] {
            std::fs::write(&path, format!("{token}\n")).unwrap();
            let request = bearer.call(Request::new(())).unwrap();
            let value = request.metadata().get("authorization").unwrap();
            assert_eq!(value.to_str().unwrap(), format!("Bearer {token}"));
            assert!(
                !format!("{request:?}").contains(token),
                "the token is in the debug output"
            );
        }

        for bad in ["", " \n", "two secret parts", "sécret"] {
            std::fs::write(&path, bad).unwrap();
            let refused = bearer.call(Request::new(())).unwrap_err();
            assert!(
                refused.message().contains("contains no valid token"),
                "{refused}"
            );
            assert!(!refused.message().contains("secret"), "{refused}");
        }

        let plain = TokenInterceptor::none().call(Request::new(())).unwrap();
        assert!(plain.metadata().is_empty());
    }
}
