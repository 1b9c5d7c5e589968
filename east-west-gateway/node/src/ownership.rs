//! Decides which process writes the rules of the pods while a node has several: the newest one that
//! still runs.
//!
//! Each process locks a file with its generation. The kernel releases the lock after a crash, and
//! the previous process takes over again.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

#[derive(Debug)]
pub(crate) struct Ownership {
    directory: PathBuf,
    /// Assigned by the first turn, so that a process without a configuration takes nothing over.
    generation: Option<(u64, File)>,
}

/// The right to write rules, until it is dropped.
#[derive(Debug)]
pub(crate) struct Turn {
    /// Whether another process may have written rules since the last turn.
    pub(crate) is_takeover: bool,
    _exclusive: File,
}

impl Ownership {
    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        File::create(directory.join("turn"))?;
        Ok(Self {
            directory: directory.to_owned(),
            generation: None,
        })
    }

    /// Blocks while another process has its turn. `None` if a newer process runs.
    pub(crate) fn turn(&mut self) -> io::Result<Option<Turn>> {
        let exclusive = File::create(self.directory.join("turn"))?;
        exclusive.lock()?;

        let path = |generation: u64| self.directory.join(generation.to_string());
        let names = fs::read_dir(&self.directory)?.flatten();
        let all: Vec<u64> = names
            .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
            .collect();

        let own = match &self.generation {
            Some((own, _)) => *own,
            None => {
                let own = all.iter().max().map_or(0, |last| last.saturating_add(1));
                let file = File::create(path(own))?;
                file.lock()?;
                self.generation.insert((own, file)).0
            }
        };

        let mut ended = Vec::new();
        for other in all.into_iter().filter(|other| *other != own) {
            match File::open(path(other))?.try_lock() {
                Ok(()) => ended.push(other),
                Err(TryLockError::WouldBlock) if other > own => return Ok(None),
                Err(TryLockError::WouldBlock) => {}
                Err(TryLockError::Error(error)) => return Err(error),
            }
        }

        ended
            .iter()
            .try_for_each(|other| fs::remove_file(path(*other)))?;
        Ok(Some(Turn {
            is_takeover: ended.iter().any(|other| *other > own),
            _exclusive: exclusive,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_takeover(process: &mut Ownership) -> Option<bool> {
        process.turn().unwrap().map(|turn| turn.is_takeover)
    }

    #[test]
    fn newest_running_process_writes_the_rules() {
        let directory = tempfile::tempdir().unwrap();
        let [mut old, mut new] = [(); 2].map(|()| Ownership::open(directory.path()).unwrap());
        assert_eq!(is_takeover(&mut old), Some(false));
        assert_eq!(is_takeover(&mut new), Some(false));
        assert_eq!(is_takeover(&mut old), None);

        drop(new);
        assert_eq!(is_takeover(&mut old), Some(true));
        assert_eq!(is_takeover(&mut old), Some(false));
    }
}
