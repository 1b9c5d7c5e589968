//! Saves the ports on which gateways listen for imported ports, in `egress-ports.json` of the data
//! directory.
//!
//! If the file is missing or damaged, the agent takes the ports from the cluster's EndpointSlices.

use std::convert::identity;
use std::sync::Arc;
use std::time::Duration;

use agent_mcs::EgressPorts;
use agent_mcs::egress_ports::{PortRange, SavedPorts};
use federation_kit::drain::DrainWatcher;
use federation_kit::state_file::{Format, StateFile};
use tokio::sync::watch;

use super::data_dir::{DataDir, MAX_FILE_BYTES};

const FILE: &str = "egress-ports.json";

fn file(data: &DataDir) -> StateFile<SavedPorts> {
    StateFile::new(data.file(FILE), MAX_FILE_BYTES, Format::json_object())
}

/// Loads the saved ports; `None` if there are none that can be read. Blocking.
pub fn load(data: &DataDir, range: PortRange) -> Option<EgressPorts> {
    let saved = file(data).load_or_log()?;
    Some(EgressPorts::restore(range, saved))
}

/// Writes every change to disk until the drain, then the last one. Gateways do not wait for the
/// disk: after a crash, the agent finds an unsaved port again by its hash or in the EndpointSlices.
pub async fn save_changes(
    data: Arc<DataDir>,
    changes: watch::Receiver<Option<SavedPorts>>,
    drain: DrainWatcher,
) {
    file(&data)
        .save_changes(changes, identity, Duration::ZERO, drain)
        .await;
}

#[cfg(test)]
mod tests {
    use federation_kit::drain::channel;
    use federation_testkit::eventually;

    use super::*;

    const LONG: Duration = Duration::from_secs(30);

    #[tokio::test]
    async fn egress_ports_survive_restart_and_damaged_file_is_ignored() {
        let root = tempfile::tempdir().unwrap();
        let data = DataDir::open(
            root.path(),
            &"lab".parse().unwrap(),
            &"east".parse().unwrap(),
        )
        .unwrap();
        let data = Arc::new(data);
        let range = PortRange::default();
        assert!(load(&data, range).is_none());

        let mut ports = EgressPorts::new(range);
        let (changes, receiver) = watch::channel(None);
        let (trigger, drain) = channel();
        let task = tokio::spawn(save_changes(Arc::clone(&data), receiver, drain));
        ports.assign(["demo/echo:80".parse().unwrap()], &Default::default());
        changes.send_replace(Some(ports.save()));
        eventually(LONG, async || load(&data, range)).await.unwrap();
        ports.assign(
            [
                "demo/echo:80".parse().unwrap(),
                "demo/echo:443".parse().unwrap(),
            ],
            &Default::default(),
        );
        changes.send_replace(Some(ports.save()));
        trigger.drain(LONG).await;
        task.await.unwrap();
        assert_eq!(
            load(&data, range).unwrap().ports(),
            ports.ports(),
            "the last change is saved during the drain"
        );

        for damaged in ["{", r#"{"version": 9, "ports": {}}"#] {
            std::fs::write(data.file(FILE), damaged).unwrap();
            assert!(load(&data, range).is_none(), "{damaged}");
        }
    }
}
