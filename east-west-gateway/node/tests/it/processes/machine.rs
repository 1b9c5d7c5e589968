//! Connections of a virtual machine that has joined. `isthmus-node join` needs systemd, so only the
//! tests on pods run it.

use std::fs;
use std::process::Child;

use agent_data_plane::machine::{GRANT_KEY, KEY_HASH, TOKEN_HASH, hash, secret_name};
use base64::prelude::{BASE64_STANDARD, Engine};
use federation_testkit::namespace::shell;
use federation_testkit::{DEADLINE, eventually};
use serde_json::json;

use super::host::{Host, NODE, wait_until_closed};
use super::{
    AGENT_FOR_MACHINES, Mesh, WEB_SERVICE, isolated, kill, policy, policy_for_account, strict,
};
use crate::machines::machine as workload_entry;

const ADDRESS: &str = "10.0.0.20";
/// The port of the WorkloadEntry, and another one.
const SQL: &str = "10.0.0.20:5432";
const SSH: &str = "10.0.0.20:22";

struct Machine {
    host: Host,
    proxy: Child,
    _gateway: Child,
}

impl Machine {
    async fn start(mesh: &mut Mesh) -> Self {
        let mut entry = workload_entry("one", ADDRESS);
        entry["metadata"]["annotations"][TOKEN_HASH] = hash("secret").into();
        entry["metadata"]["annotations"][KEY_HASH] = hash("key").into();
        let grant = json!({"token_hash": hash("secret"), "service_account": "vm", "expires": 0});
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": {"namespace": "demo", "name": secret_name("one")},
            "data": {GRANT_KEY: BASE64_STANDARD.encode(grant.to_string())},
        });
        mesh.api.set(|api| api.serves_objects = true);
        mesh.api.put("/api/v1/secrets", secret);
        mesh.apply([entry]);

        let directory = mesh.directory.path().display();
        let agent = mesh.agent_keys("gateway");
        let config = format!(
            "{agent}\ndata_dir = '{directory}/data'\nlisten = '{NODE}:15443'\nmachine_agent = '{AGENT_FOR_MACHINES}'"
        );
        let gateway = mesh
            .command("isthmus-gateway", "gateway.toml", &config)
            .spawn()
            .unwrap();

        // The mounts exist only in the namespace of this test.
        shell(&format!(
            "cd '{directory}'; echo '{NODE} gateway.test' >hosts; mount --bind hosts /etc/hosts
            mkdir -p lib/isthmus-node; cp ca.pem lib/isthmus-node; printf demo/one/secret/key >lib/isthmus-node/credential
            mount --bind lib /var/lib"
        ));
        let host = Host::start("machine", ADDRESS).await;
        // A machine has no route to pods.
        host.shell("ip route add unreachable 10.0.0.1");
        let config = "max_connections = 100\nhost.machine.gateways = ['gateway.test:15443']";
        let proxy = host
            .network
            .enter(|| mesh.command("isthmus-node", "machine.toml", config).spawn())
            .unwrap();
        host.wait_until_it_reaches(WEB_SERVICE).await;
        Self {
            host,
            proxy,
            _gateway: gateway,
        }
    }
}

#[test]
fn machine_calls_a_service_with_its_own_identity() {
    isolated(async |mut mesh| {
        let machine = Machine::start(&mut mesh).await;
        let name = "10.96.0.1 web.demo.svc.cluster.local";
        eventually(DEADLINE, async || {
            fs::read_to_string("/etc/hosts").unwrap().contains(name)
        })
        .await
        .unwrap();

        mesh.apply([policy_for_account("ALLOW", "vm")]);
        mesh.db.wait_until_refused(WEB_SERVICE).await;
        assert!(machine.host.reaches(WEB_SERVICE).await);
    });
}

#[test]
fn gateway_denies_the_address_of_a_machine_that_its_tunnel_hides() {
    isolated(async |mut mesh| {
        let machine = Machine::start(&mut mesh).await;
        let mut connection = machine.host.connect(WEB_SERVICE).await.unwrap();
        mesh.apply([policy(
            "DENY",
            json!({"from": [{"source": {"ipBlocks": [ADDRESS]}}]}),
        )]);
        wait_until_closed(&mut connection).await;
        assert!(!machine.host.reaches(WEB_SERVICE).await && mesh.db.reaches(WEB_SERVICE).await);
    });
}

#[test]
fn strict_machine_accepts_no_plaintext_after_a_firewall_reload_or_a_crash() {
    isolated(async |mut mesh| {
        let mut machine = Machine::start(&mut mesh).await;
        assert!(mesh.outsider.reaches(SQL).await);
        mesh.apply([strict()]);
        mesh.outsider.wait_until_refused(SQL).await;
        let has_all_tables = async || machine.host.shell("nft list tables").lines().count() == 3;
        eventually(DEADLINE, has_all_tables).await.unwrap();
        machine.host.shell("nft flush ruleset");
        assert!(!mesh.outsider.reaches(SQL).await && mesh.db.reaches(SQL).await);

        eventually(DEADLINE, has_all_tables).await.unwrap();
        kill(&mut machine.proxy);
        assert!(!mesh.outsider.reaches(SQL).await && mesh.outsider.reaches(SSH).await);
    });
}

#[test]
fn machine_loses_all_access_with_its_entry() {
    isolated(async |mut mesh| {
        let machine = Machine::start(&mut mesh).await;
        let mut outbound = machine.host.connect(WEB_SERVICE).await.unwrap();
        let mut inbound = mesh.db.connect(SQL).await.unwrap();
        mesh.cluster
            .resources
            .retain(|resource| resource["kind"] != "WorkloadEntry");

        mesh.apply([]);
        wait_until_closed(&mut outbound).await;
        wait_until_closed(&mut inbound).await;
        assert!(!machine.host.reaches(WEB_SERVICE).await && !mesh.outsider.reaches(SQL).await);
    });
}
