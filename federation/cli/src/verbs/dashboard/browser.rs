//! Opens a sign-in link in the browser. Other users of the machine can read a command line, so the
//! browser gets a private file that redirects to the link.

use std::io::{self, Write};
use std::process::Stdio;

use tempfile::NamedTempFile;
use tokio::process::Command;

use crate::output::note;

/// Returns the file that the browser reads. Dropping it deletes the file.
pub(super) async fn open(url: &str) -> Option<NamedTempFile> {
    let default = if cfg!(target_os = "macos") {
        "open"
    } else {
        "xdg-open"
    };
    let program = std::env::var("BROWSER")
        .ok()
        .filter(|it| !it.is_empty())
        .unwrap_or_else(|| default.to_owned());

    let opened = open_with(&program, url).await;
    if let Err(error) = &opened {
        note(format_args!(
            "{program} did not open a browser: {error}. Open the link yourself."
        ));
    }
    opened.ok()
}

async fn open_with(program: &str, url: &str) -> io::Result<NamedTempFile> {
    // The file has the mode 0600.
    let mut page = NamedTempFile::with_suffix(".html")?;
    let url = url.replace('&', "&amp;").replace('"', "&quot;");
    writeln!(
        page,
        r#"<!DOCTYPE html><meta http-equiv="refresh" content="0; url={url}"><a href="{url}">Open the dashboard</a>"#
    )?;

    // In its own process group, a new browser does not end with Ctrl-C.
    let status = Command::new(program)
        .arg(page.path())
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .process_group(0)
        .status()
        .await?;
    if !status.success() {
        return Err(io::Error::other(status.to_string()));
    }
    Ok(page)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[tokio::test]
    async fn browser_gets_a_private_file_instead_of_the_link() {
        let url = "http://127.0.0.1:1/dashboard/#link=secret";

        // `cat` fails unless its argument is a file.
        let page = open_with("cat", url).await.unwrap();

        let text = fs::read_to_string(page.path()).unwrap();
        assert!(text.contains(&format!("url={url}")), "{text}");
        let permissions = page.as_file().metadata().unwrap().permissions();
        assert_eq!(permissions.mode() & 0o777, 0o600);
    }
}
