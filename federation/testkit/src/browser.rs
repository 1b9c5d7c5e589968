//! Controls a headless Chromium through the Chrome DevTools Protocol.
//!
//! It uses a pipe (`--remote-debugging-pipe`) instead of a port: JSON messages, each followed by a
//! zero byte.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, ensure};

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use crate::eventually;

/// Timeout; only a failing test reaches it.
const LONG: Duration = Duration::from_secs(60);

/// Chromium reads from file descriptor 3 and writes to 4.
const PIPE_SCRIPT: &str = r#"exec "$0" "$@" 3<&0 4>&1 0</dev/null 1>&2"#;

#[derive(Debug)]
pub struct Browser {
    to: ChildStdin,
    from: BufReader<ChildStdout>,
    session: Option<String>,
    last: u64,
    /// Errors and warnings since the last call of `take_errors`.
    errors: Vec<String>,
    _child: Child,
    _profile: tempfile::TempDir,
}

/// The program in `ISTHMUS_CHROMIUM`, or one found in `PATH`.
fn find_chromium() -> Option<PathBuf> {
    if let Some(given) = std::env::var_os("ISTHMUS_CHROMIUM") {
        return Some(given.into());
    }

    let path = std::env::var_os("PATH")?;
    let names = [
        "chromium",
        "chromium-browser",
        "google-chrome-stable",
        "google-chrome",
    ];

    std::env::split_paths(&path)
        .flat_map(|dir| names.map(|name| dir.join(name)))
        .find(|file| file.is_file())
}

impl Browser {
    /// Starts a browser. Without Chromium, skips the test and returns `None`.
    pub async fn start() -> anyhow::Result<Option<Self>> {
        let Some(program) = find_chromium() else {
            crate::skip("it needs Chromium: run `make chromium`");
            return Ok(None);
        };

        let profile = tempfile::tempdir()?;
        let mut child = Command::new("sh")
            .args(["-c", PIPE_SCRIPT])
            .arg(&program)
            .args([
                "--headless=new",
                "--remote-debugging-pipe",
                "--no-first-run",
                "--disable-gpu",
            ])
            // Tests often run as root in containers, where Chromium's sandbox does not work. It
            // only opens our own pages.
            .args([
                "--no-sandbox",
                "--disable-dev-shm-usage",
                "--hide-scrollbars",
                "--ignore-certificate-errors",
            ])
            .arg(format!("--user-data-dir={}", profile.path().display()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("starting {}", program.display()))?;

        let to = child.stdin.take().context("no standard input")?;
        let from = BufReader::new(child.stdout.take().context("no standard output")?);
        let errors = Vec::new();

        let mut browser = Self {
            to,
            from,
            session: None,
            last: 0,
            errors,
            _child: child,
            _profile: profile,
        };

        let target = browser
            .call("Target.createTarget", json!({ "url": "about:blank" }))
            .await?;
        let attach = json!({ "targetId": target["targetId"], "flatten": true });
        let attached = browser.call("Target.attachToTarget", attach).await?;
        browser.session = attached["sessionId"].as_str().map(str::to_owned);

        for domain in ["Page", "Runtime", "Log"] {
            browser.call(&format!("{domain}.enable"), json!({})).await?;
        }

        Ok(Some(browser))
    }

    /// Sends a command and waits for its response. Errors in between are recorded.
    pub async fn call(&mut self, method: &str, params: Value) -> anyhow::Result<Value> {
        self.last += 1;
        let mut message = json!({ "id": self.last, "method": method, "params": params });
        if let Some(session) = &self.session {
            message["sessionId"] = session.clone().into();
        }

        let mut bytes = serde_json::to_vec(&message)?;
        bytes.push(0);
        self.to.write_all(&bytes).await?;
        tokio::time::timeout(LONG, self.response())
            .await
            .with_context(|| format!("no response to {method}"))?
    }

    async fn response(&mut self) -> anyhow::Result<Value> {
        loop {
            let mut bytes = Vec::new();
            self.from.read_until(0, &mut bytes).await?;
            ensure!(bytes.pop() == Some(0), "the browser has exited");

            let mut message: Value = serde_json::from_slice(&bytes)?;
            if message["id"] == self.last {
                ensure!(message["error"].is_null(), "{}", message["error"]);
                return Ok(message["result"].take());
            }

            self.errors.extend(browser_error(&message));
        }
    }

    /// Runs a script in the page and returns its result.
    pub async fn evaluate(&mut self, script: &str) -> anyhow::Result<Value> {
        let params = json!({ "expression": script, "returnByValue": true, "awaitPromise": true });
        let mut result = self.call("Runtime.evaluate", params).await?;
        ensure!(
            result["exceptionDetails"].is_null(),
            "{script}: {}",
            result["exceptionDetails"]
        );
        Ok(result["result"]["value"].take())
    }

    /// Opens a URL and waits until the page shows all of `texts`.
    pub async fn open(&mut self, address: &str, texts: &[&str]) -> anyhow::Result<String> {
        self.call("Page.navigate", json!({ "url": address }))
            .await?;
        self.wait_for_texts(texts).await
    }

    /// Waits until the page shows all of `texts`, and returns its whole text.
    pub async fn wait_for_texts(&mut self, texts: &[&str]) -> anyhow::Result<String> {
        let mut text_shown = String::new();
        let all = eventually(LONG, async || {
            // Between two pages there is no document.
            if let Ok(Value::String(text)) = self.evaluate("document.body?.innerText ?? ''").await {
                text_shown = text;
            }
            texts.iter().all(|text| text_shown.contains(text))
        });

        let found = all.await;
        ensure!(
            found.is_ok(),
            "not all of {texts:?} are shown:\n{text_shown}\n{:?}",
            self.errors
        );
        Ok(text_shown)
    }

    /// Saves the whole page as `NAME.png` in the directory `ISTHMUS_SCREENSHOTS`, if that is set.
    pub async fn save_screenshot(&mut self, name: &str) -> anyhow::Result<()> {
        let Some(directory) = std::env::var_os("ISTHMUS_SCREENSHOTS") else {
            return Ok(());
        };

        let params = json!({ "captureBeyondViewport": true });
        let result = self.call("Page.captureScreenshot", params).await?;
        let image = BASE64_STANDARD.decode(result["data"].as_str().context("no image")?)?;
        Ok(std::fs::write(
            PathBuf::from(directory).join(format!("{name}.png")),
            image,
        )?)
    }

    /// Presses one key.
    pub async fn press(&mut self, key: &str) -> anyhow::Result<()> {
        for kind in ["keyDown", "keyUp"] {
            let text = if kind == "keyDown" && key.len() == 1 {
                key
            } else {
                ""
            };
            let params = json!({ "type": kind, "key": key, "text": text });
            self.call("Input.dispatchKeyEvent", params).await?;
        }

        Ok(())
    }

    /// Sets the size of the window and the color scheme.
    pub async fn set_screen(
        &mut self,
        width: u32,
        height: u32,
        scheme: &str,
    ) -> anyhow::Result<()> {
        let metrics = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 500 });
        self.call("Emulation.setDeviceMetricsOverride", metrics)
            .await?;
        let features = json!({ "features": [{ "name": "prefers-color-scheme", "value": scheme }] });
        self.call("Emulation.setEmulatedMedia", features).await?;
        Ok(())
    }

    /// Returns script errors, console warnings and violations of the Content-Security-Policy since
    /// the last call.
    pub fn take_errors(&mut self) -> Vec<String> {
        std::mem::take(&mut self.errors)
    }
}

fn browser_error(message: &Value) -> Option<String> {
    let params = &message["params"];

    match message["method"].as_str()? {
        "Runtime.exceptionThrown" => Some(params["exceptionDetails"].to_string()),
        "Runtime.consoleAPICalled" if params["type"] == "error" || params["type"] == "warning" => {
            Some(params["args"].to_string())
        }
        "Log.entryAdded" if params["entry"]["level"] == "error" => {
            Some(params["entry"].to_string())
        }
        _ => None,
    }
}
