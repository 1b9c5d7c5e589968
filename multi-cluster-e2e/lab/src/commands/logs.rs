//! `logs`: shows the log of one process.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom, Write};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail};
use multi_cluster_e2e_lab::state::LabState;

use super::LabDir;

/// Pause between two reads of a followed log.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Bytes at the end of a log that are searched for the first lines.
const TAIL_BYTES: u64 = 256 * 1024;

#[derive(Debug, clap::Args)]
pub(crate) struct Logs {
    /// The process name shown by `isthmus-lab status`, such as east-agent.
    name: String,
    /// Keep printing new lines until Ctrl-C.
    #[arg(short, long)]
    follow: bool,
    /// Number of existing lines to print.
    #[arg(short = 'n', long, default_value_t = 100)]
    lines: usize,
    #[command(flatten)]
    lab: LabDir,
}

/// Runs the command.
pub(crate) async fn run(logs: &Logs) -> anyhow::Result<ExitCode> {
    let state = LabState::read(&logs.lab.dir)?;
    let Some(process) = state.processes.get(&logs.name) else {
        let known: Vec<&str> = state.processes.keys().map(String::as_str).collect();
        bail!(
            "this lab has no process {:?}; it has {}",
            logs.name,
            known.join(", ")
        );
    };

    let path = &process.log;
    let mut file = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(TAIL_BYTES)))?;

    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    let mut written = write_out(last_lines(&bytes, logs.lines));

    // A write error means that the reader has closed the pipe (`| head`).
    while written.is_ok() && logs.follow {
        tokio::time::sleep(POLL_INTERVAL).await;
        bytes.clear();
        file.read_to_end(&mut bytes)?;
        written = write_out(&bytes);
    }

    Ok(ExitCode::SUCCESS)
}

fn write_out(bytes: &[u8]) -> std::io::Result<()> {
    let mut out = std::io::stdout().lock();
    out.write_all(bytes)?;
    out.flush()
}

fn last_lines(bytes: &[u8], count: usize) -> &[u8] {
    let body = bytes.strip_suffix(b"\n").unwrap_or(bytes);
    let mut ends = body
        .iter()
        .enumerate()
        .rev()
        .filter(|(_, byte)| **byte == b'\n')
        .map(|(at, _)| at + 1);

    match count.checked_sub(1) {
        None => &[],
        Some(skipped) => bytes
            .get(ends.nth(skipped).unwrap_or(0)..)
            .unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_lines_returns_whole_lines() {
        let text = b"one\ntwo\nthree\n";
        assert_eq!(last_lines(text, 0), b"");
        assert_eq!(last_lines(text, 1), b"three\n");
        assert_eq!(last_lines(text, 2), b"two\nthree\n");
        assert_eq!(last_lines(text, 9), text);
        assert_eq!(last_lines(b"unfinished", 1), b"unfinished");
        assert_eq!(last_lines(b"", 5), b"");
    }
}
