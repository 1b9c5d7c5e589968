//! A persistent HTTP/1.1 connection for many requests.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, bail};
use http_body_util::{BodyExt, Empty};
use hyper::Request;
use hyper::body::Bytes;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

use crate::backend::BackendResponse;

/// Timeout of each step of [`call`].
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends one request to a sample backend on a new connection.
pub async fn call(dial: SocketAddr, host: &str) -> anyhow::Result<BackendResponse> {
    let connected = tokio::time::timeout(CALL_TIMEOUT, Connection::open(dial)).await;
    let body = connected
        .context("the connection timed out")??
        .get(host, CALL_TIMEOUT)
        .await?;
    Ok(serde_json::from_slice(&body)?)
}

/// An open connection and the task that drives it.
#[derive(Debug)]
pub struct Connection {
    sender: SendRequest<Empty<Bytes>>,
    driver: JoinHandle<hyper::Result<()>>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

impl Connection {
    /// Connects to `to`.
    pub async fn open(to: SocketAddr) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(to)
            .await
            .with_context(|| format!("cannot connect to {to}"))?;
        stream.set_nodelay(true)?;

        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        Ok(Self {
            sender,
            driver: tokio::spawn(connection),
        })
    }

    /// Sends a GET request and returns the response body. A status other than 200, or no response
    /// within `timeout`, is an error.
    pub async fn get(&mut self, host: &str, timeout: Duration) -> anyhow::Result<Bytes> {
        let request = Request::get("/").header("host", host).body(Empty::new())?;
        let response = async {
            self.sender.ready().await?;
            let response = self.sender.send_request(request).await?;
            let status = response.status();
            let body = response.into_body().collect().await?.to_bytes();
            if status.as_u16() != 200 {
                bail!("HTTP {status}");
            }
            Ok(body)
        };

        tokio::time::timeout(timeout, response)
            .await
            .context("the request timed out")?
    }

    /// Completes when the connection has ended. Drop the connection afterwards.
    pub async fn closed(&mut self) {
        // A finished task must not be polled again, so this can be called only once.
        let _ = (&mut self.driver).await;
    }

    /// Whether the connection has ended.
    pub fn is_closed(&self) -> bool {
        self.driver.is_finished()
    }
}
