//! The lines that the gateways on a path write for one connection.

use std::io::{self, Write};
use std::sync::{Arc, Mutex};

use east_west_gateway_gateway::config::Limits;
use federation_testkit::eventually;
use serde_json::{Value, json};
use tokio::net::TcpStream;

use crate::backends;
use crate::clients::send_and_read;
use crate::fixture::{DEADLINE, TestPki, port, route};
use crate::relays::fixture::{Relay, importer};
use crate::sessions::{east, west};

/// The output of a gateway's access log. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct RecordedLog(Arc<Mutex<Vec<Value>>>);

impl Write for RecordedLog {
    /// Fails unless the bytes are one whole line.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().push(serde_json::from_slice(bytes)?);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl RecordedLog {
    /// Waits for a line that has these fields.
    pub(crate) async fn wait_for(&self, fields: &Value) {
        let fields = fields.as_object().unwrap();
        let is_logged = async || {
            let lines = self.0.lock().unwrap();
            lines
                .iter()
                .any(|line| fields.iter().all(|(name, value)| line[name] == *value))
        };

        if eventually(DEADLINE, is_logged).await.is_err() {
            let lines = json!(*self.0.lock().unwrap());
            panic!("no line has {fields:?} in {lines:#}");
        }
    }
}

#[tokio::test]
async fn both_clusters_log_a_completed_connection() {
    let pki = TestPki::new();
    let backend = backends::after_end("west").await;
    let west = west(&pki, &backend, |settings| settings).await;
    let (east, import) = east(&pki, west.gateway.addresses.ingress).await;

    let mut stream = TcpStream::connect(import).await.unwrap();
    let response = send_and_read(&mut stream, "ping").await.unwrap();

    let mut line = json!({
        "protocol": "TCP",
        "client_cluster": "east",
        "server_cluster": "west",
        "path": "direct",
        "bytes_sent": 4,
        "bytes_received": response.len(),
        "verdict": "completed",
    });

    line["direction"] = json!("egress");
    line["upstream"] = json!(west.gateway.addresses.ingress);
    east.gateway.access_log.wait_for(&line).await;

    line["direction"] = json!("ingress");
    line["upstream"] = json!(backend.address);
    line["service"] = json!("demo/echo:80");
    line["identity"] = json!("spiffe://east.lab/isthmus/gateway");
    west.gateway.access_log.wait_for(&line).await;
}

#[tokio::test]
async fn exporter_logs_the_client_that_is_outside_of_the_scope() {
    let pki = TestPki::new();
    let backend = backends::after_end("west").await;
    let west = west(&pki, &backend, |settings| settings).await;
    let (east, import) = east(&pki, west.gateway.addresses.ingress).await;

    let mut config = pki.config("west");
    let only_south = route(&["south"], false, &[backend.address]);
    config.ingress.insert(port("demo/echo", 80), only_south);
    west.agent.send_config("v2", &config);
    west.gateway.wait_applied("v2").await;

    let mut stream = TcpStream::connect(import).await.unwrap();
    assert!(send_and_read(&mut stream, "ping").await.is_err());

    let denied = json!({
        "client_cluster": "east",
        "service": "demo/echo:80",
        "verdict": "denied",
        "reason": "not_exported_to_caller",
    });
    west.gateway.access_log.wait_for(&denied).await;

    let denied = json!({"verdict": "denied", "reason": "denied_by_exporter"});
    east.gateway.access_log.wait_for(&denied).await;
}

#[tokio::test]
async fn each_gateway_of_a_relayed_connection_logs_its_part_of_the_path() {
    let pki = TestPki::new();
    let backend = backends::after_end("west").await;
    let relay = Relay::start(&pki, backend.address, 1, Limits::default()).await;
    let (east, import) = importer(&pki, &[relay.public.address]).await;

    let mut stream = TcpStream::connect(import).await.unwrap();
    send_and_read(&mut stream, "ping").await.unwrap();

    let sent = json!({"path": "relay", "via": "south", "server_cluster": "west", "bytes_sent": 4});
    east.gateways[0].access_log.wait_for(&sent).await;

    let served = json!({"path": "reverse", "client_cluster": "east", "bytes_sent": 4});
    relay.west.gateways[0].access_log.wait_for(&served).await;

    // The relay sees only the session of the two gateways, which ends with them.
    for gateway in east.gateways {
        gateway.stop(DEADLINE).await;
    }
    let forwarded = json!({"path": "forwarded", "server_cluster": "west"});
    let south = &relay.south.gateways[0];
    south.access_log.wait_for(&forwarded).await;
}
