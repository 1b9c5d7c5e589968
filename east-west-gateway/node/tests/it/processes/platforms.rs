//! Node proxies with the properties of other CNIs, container runtimes and kernels.

use std::collections::BTreeMap;
use std::os::unix::fs::symlink;

use agent_agent::control::nodes::self_test_failures;
use federation_testkit::{DEADLINE, eventually};
use tokio::net::TcpStream;

use super::host::{Host, NODE, is_open};
use super::{Mesh, WEB, WEB_SERVICE, isolated, isolated_as_root, kill, shell, strict};

async fn passes_as_kubelet() -> bool {
    let Ok(mut stream) = TcpStream::connect(WEB).await else {
        return false;
    };
    is_open(&mut stream).await
}

fn rules(host: &Host) -> String {
    host.shell("nft --stateless list ruleset")
}

fn failures(mesh: &Mesh) -> Vec<(String, String)> {
    self_test_failures(&mesh.agent.api.status.nodes(), &BTreeMap::new())
}

#[test]
fn only_the_kubelet_bypasses_policies_with_any_ttl() {
    isolated_as_root(async |mut mesh| {
        // The node proxies of this test share the rules of one node.
        kill(&mut mesh.proxies[1]);
        // As with eBPF, the NodePort is beyond the reach of the node proxy's rules. It has the
        // node's address and the highest TTL.
        shell(&format!(
            "echo 1 >/proc/sys/net/ipv4/ip_forward; nft 'table ip nodeport {{
            chain a {{ type nat hook prerouting priority -100; tcp dport 30880 dnat to {WEB}; }}
            chain b {{ type nat hook postrouting priority 100; ct status dnat ip ttl set 255 masquerade; }}; }}'"
        ));
        let node_port = format!("{NODE}:30880");
        mesh.outsider.wait_until_it_reaches(&node_port).await;
        mesh.cluster.network.probe_ports.insert(8_080);
        mesh.apply([strict()]);
        mesh.outsider.wait_until_refused(WEB).await;
        eventually(DEADLINE, async || {
            rules(&mesh.web).contains("8080") && passes_as_kubelet().await
        })
        .await
        .unwrap();
        assert!(!mesh.outsider.reaches(&node_port).await);

        mesh.web.shell("nft 'table ip cni { chain c { type filter hook prerouting priority -300; iifname != lo ip ttl set 60; }; }'");
        assert!(passes_as_kubelet().await);
    });
}

#[test]
fn connections_outlast_all_processes_of_their_pod() {
    isolated(async |mut mesh| {
        let mut connection = mesh.db.connect(WEB).await.unwrap();

        let mut port = 9_000;
        for change in [
            Host::end_container,
            Host::start_container,
            Host::end_container,
        ] {
            change(&mut mesh.web);

            // New rules show that the node proxy has seen the change.
            port += 1;
            mesh.cluster.network.probe_ports.insert(port);
            mesh.apply([]);

            eventually(DEADLINE, async || {
                rules(&mesh.web).contains(&port.to_string())
            })
            .await
            .unwrap();
            assert!(is_open(&mut connection).await);
        }
    });
}

#[test]
fn node_proxy_takes_no_pod_until_its_self_test_passes() {
    isolated(async |mut mesh| {
        let before = rules(&mesh.web);
        let programs = mesh.directory.path().to_owned();
        mesh.proxies.push(
            mesh.proxy_command("a", "")
                .env("PATH", &programs)
                .spawn()
                .unwrap(),
        );
        let (node, cause) = eventually(DEADLINE, async || failures(&mesh).pop())
            .await
            .unwrap();
        assert!(
            node == "a" && cause.contains("no pod can join"),
            "{node}: {cause}"
        );
        assert!(rules(&mesh.web) == before && mesh.db.reaches(WEB_SERVICE).await);

        symlink(shell("command -v nft").trim(), programs.join("nft")).unwrap();
        eventually(DEADLINE, async || {
            failures(&mesh).is_empty() && rules(&mesh.web) != before
        })
        .await
        .unwrap();
    });
}

#[test]
fn node_proxy_with_a_missing_cni_directory_serves_its_pods_and_names_the_directory() {
    isolated(async |mut mesh| {
        let before = rules(&mesh.web);
        let missing = mesh.directory.path().join("missing");
        let keys = format!("cni = {{conf_dir = {missing:?}, bin_dir = {missing:?}}}");
        mesh.proxies
            .push(mesh.proxy_command("a", &keys).spawn().unwrap());

        let (_, cause) = eventually(DEADLINE, async || failures(&mesh).pop())
            .await
            .unwrap();
        assert!(
            cause.contains("missing does not exist; set ambient.cni."),
            "{cause}"
        );
        assert!(rules(&mesh.web) != before && mesh.db.reaches(WEB_SERVICE).await);
    });
}
