//! Reads the files that arguments name, up to a limit. The path `-` is standard input.

use std::fmt::Display;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use crate::failure::{Failure, Kind};

/// The name of an input in messages.
pub(crate) fn name(path: &Path) -> String {
    if path == Path::new("-") {
        return "stdin".to_owned();
    }
    path.display().to_string()
}

/// Reads all of an input. Fails if it has more than `max_bytes`.
pub(crate) fn read(path: &Path, max_bytes: u64) -> Result<Vec<u8>, Failure> {
    read_all(open(path, max_bytes)?, path, max_bytes)
}

/// Opens an input. Fails at once if it is a file with more than `max_bytes`.
pub(crate) fn open(path: &Path, max_bytes: u64) -> Result<Box<dyn Read>, Failure> {
    if path == Path::new("-") {
        return Ok(Box::new(std::io::stdin()));
    }

    let file = File::open(path).map_err(|error| unreadable(path, error))?;
    let metadata = file.metadata().map_err(|error| unreadable(path, error))?;
    if metadata.len() > max_bytes {
        return Err(too_large(path, max_bytes));
    }
    Ok(Box::new(file))
}

/// Reads an open input to its end. A pipe has no length, so it fails after `max_bytes`.
pub(crate) fn read_all(input: impl Read, path: &Path, max_bytes: u64) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    input
        .take(max_bytes + 1)
        .read_to_end(&mut bytes)
        .map_err(|error| unreadable(path, error))?;

    if bytes.len() as u64 > max_bytes {
        return Err(too_large(path, max_bytes));
    }
    Ok(bytes)
}

pub(crate) fn unreadable(path: &Path, cause: impl Display) -> Failure {
    Failure::new(Kind::Usage, format!("cannot read {}: {cause}", name(path)))
}

fn too_large(path: &Path, max_bytes: u64) -> Failure {
    unreadable(path, format_args!("it is larger than {max_bytes} bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_beyond_the_limit_is_rejected_and_never_cut() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "1234").unwrap();
        assert_eq!(read(file.path(), 4).unwrap(), b"1234");

        // A device has no length, like a pipe.
        for path in [file.path(), Path::new("/dev/zero")] {
            let failure = read(path, 3).unwrap_err();
            assert!(failure.cause().ends_with("larger than 3 bytes"));
        }
    }
}
