//! Accepts connections on a Unix socket that only its owner can open.

use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::Stream;
use tokio::net::{UnixListener, UnixStream};

use super::accept::AcceptLoop;
use crate::bind::BindError;

/// Maximum path length in bytes: `sun_path` holds 107 and a final zero, and [`SUFFIX`] is added
/// temporarily.
const MAX_PATH: usize = 103;

/// The socket is bound with this suffix, gets its mode, and is then renamed. Other users can
/// therefore never connect to it, and clients never find a socket that does not accept connections
/// yet.
const SUFFIX: &str = ".new";

/// A bound Unix socket, as a stream of connections. Dropping it removes the socket file, unless
/// another process has replaced the file.
#[derive(Debug)]
pub struct UnixIncoming {
    listener: UnixListener,
    path: PathBuf,
    file: FileId,
    accept: AcceptLoop,
}

#[derive(Debug, PartialEq, Eq)]
struct FileId {
    device: u64,
    inode: u64,
}

/// Binds a Unix socket with mode 0600. Replaces the socket file of a process that has ended. A
/// socket that another process listens on, or a file of another type, is an error.
///
/// # Errors
/// When the path is in use, too long, in a missing directory, or not writable.
pub async fn bind_unix(path: &Path) -> Result<UnixIncoming, BindError> {
    let fail = |source| BindError::new(format_args!("unix:{}", path.display()), source);
    if path.as_os_str().len() > MAX_PATH {
        let problem = format!("the path is longer than {MAX_PATH} bytes");
        return Err(fail(io::Error::new(io::ErrorKind::InvalidInput, problem)));
    }

    existing_socket(path).await.map_err(fail)?;
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(SUFFIX);

    let temporary = PathBuf::from(temporary);
    if existing_socket(&temporary).await.map_err(fail)? == ExistingSocket::Stale {
        std::fs::remove_file(&temporary).map_err(fail)?;
    }

    let listener = UnixListener::bind(&temporary).map_err(fail)?;
    let finish = || {
        std::fs::set_permissions(&temporary, std::fs::Permissions::from_mode(0o600))?;
        let file = FileId::of(&temporary)?;
        std::fs::rename(&temporary, path)?;
        Ok(file)
    };

    let file = finish().map_err(|error| {
        // Best effort: the error above matters.
        let _ = std::fs::remove_file(&temporary);
        fail(error)
    })?;

    Ok(UnixIncoming {
        listener,
        path: path.to_owned(),
        file,
        accept: AcceptLoop::default(),
    })
}

#[derive(Debug, PartialEq, Eq)]
enum ExistingSocket {
    None,
    Stale,
}

/// Whether a socket can be bound at `path`.
async fn existing_socket(path: &Path) -> io::Result<ExistingSocket> {
    let metadata = match std::fs::symlink_metadata(path) {
        Ok(metadata) => metadata,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(ExistingSocket::None),
        Err(error) => return Err(error),
    };
    if !metadata.file_type().is_socket() {
        return Err(io::Error::new(
            io::ErrorKind::AlreadyExists,
            "the path exists and is not a socket",
        ));
    }

    match UnixStream::connect(path).await {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Ok(ExistingSocket::Stale),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(ExistingSocket::None),
        Err(error) => Err(error),
        Ok(_) => Err(io::Error::new(
            io::ErrorKind::AddrInUse,
            "another process listens on it",
        )),
    }
}

impl FileId {
    fn of(path: &Path) -> io::Result<Self> {
        std::fs::symlink_metadata(path).map(|found| Self {
            device: found.dev(),
            inode: found.ino(),
        })
    }
}

impl UnixIncoming {
    /// The path it listens on.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Stream for UnixIncoming {
    type Item = io::Result<UnixStream>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        this.accept
            .poll(cx, |cx| this.listener.poll_accept(cx))
            .map(|(stream, _)| Some(Ok(stream)))
    }
}

impl Drop for UnixIncoming {
    fn drop(&mut self) {
        if FileId::of(&self.path).is_ok_and(|found| found == self.file) {
            // Best effort: the next start replaces a remaining file.
            let _ = std::fs::remove_file(&self.path);
        }
    }
}
