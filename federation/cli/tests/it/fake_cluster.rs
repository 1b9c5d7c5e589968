//! Runs the binary with scripts in place of `kubectl` and `helm`, and with an HTTP server in place
//! of the agent.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Output};

use tempfile::TempDir;

pub(crate) struct FakeCluster(TempDir);

impl FakeCluster {
    pub(crate) fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    /// `cases` are the branches of a shell `case` on all arguments. They run in the directory of
    /// [`Self::write`].
    pub(crate) fn program(&self, name: &str, cases: &str) {
        let script = format!(
            "#!/bin/sh\ncd \"$(dirname \"$0\")\"\necho \"{name} $*\" >>calls\ncase \"$*\" in\n{cases}\n\
             *) echo \"unexpected: {name} $*\" >&2; exit 1;;\nesac\n"
        );
        self.write(&format!("{name}.sh"), &script);

        // Another test can fork while this one has the file open, and Linux does not execute a file
        // that is open for writing.
        let path = self.0.path().join(name);
        assert!(
            Command::new("cp")
                .arg(path.with_extension("sh"))
                .arg(&path)
                .status()
                .unwrap()
                .success()
        );

        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
    }

    pub(crate) fn write(&self, name: &str, content: &str) {
        std::fs::write(self.0.path().join(name), content).unwrap();
    }

    /// The number of calls so far that contain this text.
    pub(crate) fn calls(&self, text: &str) -> usize {
        let calls = std::fs::read_to_string(self.0.path().join("calls")).unwrap();
        calls.lines().filter(|call| call.contains(text)).count()
    }

    pub(crate) fn isthmus(&self, arguments: &[&str]) -> Output {
        let mut isthmus = Command::new(env!("CARGO_BIN_EXE_isthmus"));
        isthmus
            .env_clear()
            .env("PATH", format!("{}:/usr/bin:/bin", self.0.path().display()));

        isthmus
            .env("ISTHMUS_HOME", self.0.path())
            .args(arguments)
            .output()
            .unwrap()
    }
}

/// Serves pages by their path without the query. Returns the branch for `kubectl port-forward`.
pub(crate) fn forward_to_agent(pages: Vec<(&'static str, String)>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address: SocketAddr = listener.local_addr().unwrap();

    std::thread::spawn(move || {
        for mut connection in listener.incoming().flatten() {
            let lines = BufReader::new(&connection).lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let path = head.first().and_then(|line| line.split([' ', '?']).nth(1));
            let page = pages.iter().find(|(known, _)| Some(*known) == path);
            let (status, body) = page.map_or(("404 Not Found", ""), |(_, body)| ("200 OK", body));
            let length = body.len();
            let _ = write!(
                connection,
                "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
            );
        }
    });

    format!("*port-forward*) echo 'Forwarding from {address} -> 15014'; exec sleep 600;;")
}
