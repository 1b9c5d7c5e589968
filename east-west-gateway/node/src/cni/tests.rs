//! The real plugin, on a node whose root directory has no shell and no C library.

use std::os::unix::fs::symlink;
use std::process::{Child, Command, Stdio};

use federation_testkit::eventually;
use federation_testkit::namespace::in_namespaces;
use serde_json::{Value, json};

use super::*;

const BRIDGE: &str = r#"{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge"}]}"#;
const DEADLINE: Duration = Duration::from_secs(30);

struct TestNode {
    plugin: Plugin,
    root: tempfile::TempDir,
}

impl TestNode {
    fn new() -> Self {
        // The directory for temporary files can be a tmpfs.
        let root = tempfile::tempdir_in(env!("OUT_DIR")).unwrap();
        let cni = Cni {
            conf_dir: "/conf".into(),
            bin_dir: "/bin".into(),
        };

        let node = Self {
            plugin: Plugin::new(cni, root.path().to_owned(), Containerd::default()),
            root,
        };

        for directory in ["conf", "data"] {
            fs::create_dir(node.path(directory)).unwrap();
        }

        symlink("/data", node.path("bin")).unwrap();
        node.write("data/bridge", "");
        node.write("conf/10-pods.conflist", BRIDGE);
        node
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }

    fn hold(&mut self, uids: &[&str]) -> Result<(), String> {
        self.plugin.hold(
            &uids.iter().copied().collect(),
            &Network::at("/proc/self/ns/net".into()).unwrap(),
        )
    }

    fn copy(&self) -> Option<Value> {
        Some(serde_json::from_slice(&fs::read(self.path("conf").join(COPY)).ok()?).unwrap())
    }

    fn execute(&self, command: &str, uid: &str, config: &str) -> Value {
        let plugin = Path::new("/bin").join(PLUGIN);
        netns::in_root(self.root.path(), || {
            binary::execute(&plugin, command, uid, config)
        })
        .unwrap()
    }
}

#[test]
fn copy_follows_the_original_while_a_pod_needs_it() {
    in_namespaces(|| {
        let mut node = TestNode::new();
        node.write("data/isthmus-wait", "#!/bin/sh\n");
        node.hold(&[]).unwrap();
        assert_eq!(node.copy(), None);
        node.hold(&["a"]).unwrap();
        assert_eq!(
            node.copy().unwrap()["plugins"],
            json!([{"type": "bridge"}, {"type": PLUGIN}])
        );

        let single = json!({"cniVersion": "0.3.1", "name": "b", "type": "bridge", "mtu": 1400});
        node.write("conf/05-b.conf", &single.to_string());
        node.hold(&["b"]).unwrap();
        let list =
            json!({"cniVersion": "0.3.1", "name": "b", "plugins": [single, {"type": PLUGIN}]});
        assert_eq!(node.copy().as_ref(), Some(&list));
        assert_eq!(
            ["a", "b"].map(|uid| node.path("data").join(PODS).join(uid).exists()),
            [false, true]
        );

        node.write("conf/05-b.conf", r#"{"ipam": {}"#);
        node.hold(&["b"]).unwrap_err();
        assert_eq!(node.copy(), Some(list), "the original is being written");
        node.hold(&[]).unwrap_err();
        assert_eq!(node.copy(), None);
    });
}

#[test]
fn plugin_passes_other_pods_and_commands_without_a_node_proxy() {
    in_namespaces(|| {
        let mut node = TestNode::new();
        node.hold(&["a"]).unwrap();

        let result =
            json!({"cniVersion": "1.1.0", "dns": {"domain": "\\\"},\"type\":["}, "ips": []});
        let config = format!(
            "{:#}",
            json!({"a": {"prevResult": 1}, "cniVersion": "1.1.0", "prevResult": result, "z": 1})
        );

        for uid in ["b", "", "../isthmus-wait"] {
            assert_eq!(node.execute("ADD", uid, &config), result, "{uid}");
        }

        assert_eq!(node.execute("ADD", "b", ""), json!({"cniVersion": "1.0.0"}));

        for command in ["DEL", "CHECK", "GC", "STATUS"] {
            assert_eq!(
                node.execute(command, "a", &config),
                Value::Null,
                "{command}"
            );
        }

        assert_eq!(
            node.execute("VERSION", "", &config)["supportedVersions"],
            json!(chain::VERSIONS)
        );
    });
}

#[test]
fn plugin_keeps_the_copy_current_without_a_node_proxy() {
    in_namespaces(|| {
        let mut node = TestNode::new();
        node.hold(&["a"]).unwrap();
        node.write("conf/10-pods.conflist", &BRIDGE.replace("bridge", "ptp"));
        node.execute("DEL", "b", "{}");
        assert_eq!(
            node.copy().unwrap()["plugins"],
            json!([{"type": "ptp"}, {"type": PLUGIN}])
        );

        node.write(
            "conf/00-multus.conflist",
            &BRIDGE.replace("bridge", "multus-shim"),
        );
        node.execute("ADD", "b", "{}");
        assert_eq!(node.copy(), None);
    });
}

#[test]
fn plugin_is_not_chained_where_it_could_stop_other_pods() {
    in_namespaces(|| {
        let faults = [
            (
                "conf/10-pods.conflist",
                BRIDGE.replace("bridge", "ptp"),
                "/bin lacks the plugin \"ptp\"",
            ),
            (
                "conf/10-pods.conflist",
                BRIDGE.replace("1.0.0", "0.2.0"),
                "cniVersion",
            ),
            (
                "conf/10-pods.conflist",
                BRIDGE.replace("1.0.0", "2.0.0"),
                "cniVersion",
            ),
            (
                "conf/00-multus.conflist",
                BRIDGE.replace("bridge", "multus"),
                "Multus",
            ),
            ("conf/0.conflist", BRIDGE.to_owned(), "sorts before"),
            (
                "conf/00-0-isthmus.conflist.cilium_bak",
                String::new(),
                "cni.exclusive=false",
            ),
        ];

        for (file, text, cause) in faults {
            let mut node = TestNode::new();
            node.hold(&["a"]).unwrap();
            node.write(file, &text);

            for _pass in 0..2 {
                let failure = node.hold(&["a"]).unwrap_err();
                assert!(
                    failure.contains(cause) && failure.contains("ambient.cni."),
                    "{failure}"
                );
                assert_eq!(node.copy(), None, "{cause}");
            }
        }
    });
}

#[test]
fn plugin_is_not_chained_from_a_directory_that_containerd_does_not_use() {
    in_namespaces(|| {
        let mut node = TestNode::new();
        for (conf_dir, bin_dirs, next_step) in [
            ("/conf/", vec!["/opt", "/data"], None),
            (
                "/conf",
                vec!["/opt"],
                Some("containerd does not use /bin; set ambient.cni.binDir=/opt"),
            ),
            (
                "/etc",
                vec!["/bin"],
                Some("containerd does not use /conf; set ambient.cni.confDir=/etc"),
            ),
        ] {
            let used = json!({"PluginConfDir": conf_dir, "PluginDirs": bin_dirs, "Prefix": "eth"});
            node.plugin.containerd.directories = serde_json::from_value(used).unwrap();
            assert_eq!(node.hold(&["a"]).err().as_deref(), next_step);
            assert_eq!(node.copy().is_some(), next_step.is_none());
        }
    });
}

#[test]
fn copy_is_neither_written_nor_removed_before_containerd_has_answered() {
    in_namespaces(|| {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let _entered = runtime.enter();

        for has_copy in [false, true] {
            let mut node = TestNode::new();
            node.hold(if has_copy { &["a"] } else { &[] }).unwrap();
            node.plugin.containerd.socket = Some(node.path("missing.sock"));
            assert!(
                node.hold(&["a"])
                    .unwrap_err()
                    .starts_with("containerd does not answer")
            );
            assert_eq!(node.copy().is_some(), has_copy);
        }
    });
}

#[test]
fn self_test_names_a_missing_directory() {
    in_namespaces(|| {
        for (directory, cause) in [
            ("data", "/bin does not exist"),
            ("conf", "/conf has no CNI configuration"),
        ] {
            let mut node = TestNode::new();
            fs::rename(node.path(directory), node.path("other")).unwrap();
            assert!(node.hold(&[]).unwrap_err().starts_with(cause));
            fs::rename(node.path("other"), node.path(directory)).unwrap();
            node.hold(&[]).unwrap();
        }
    });
}

#[test]
fn removed_plugin_is_installed_again() {
    in_namespaces(|| {
        let mut node = TestNode::new();
        node.hold(&["a"]).unwrap();
        fs::remove_file(node.path("data").join(PLUGIN)).unwrap();
        node.hold(&["a"]).unwrap();
        node.execute("VERSION", "", "{}");
    });
}

/// A process with mounts of its own, which end with it.
struct Mounts(Child);

impl Drop for Mounts {
    fn drop(&mut self) {
        let _ended = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Runs `script` in the root directory of the node, and shows its mounts to the node proxy.
async fn mount(node: &mut TestNode, script: &str) -> Mounts {
    let script = format!("{script}; exec tail -f /dev/null");
    let process = Command::new("unshare")
        .args(["--mount", "sh", "-ec", &script])
        .current_dir(&node.root)
        .spawn();
    let process = Mounts(process.unwrap());
    let directory = PathBuf::from(format!("/proc/{}", process.0.id()));
    let is_done = async || fs::read_to_string(directory.join("comm")).unwrap() == "tail\n";
    eventually(DEADLINE, is_done).await.unwrap();

    node.plugin = Plugin::new(
        node.plugin.cni.clone(),
        directory.join("cwd"),
        Containerd::default(),
    );
    process
}

#[test]
fn plugin_is_not_chained_from_an_unusable_mount() {
    in_namespaces(|| {
        let runtime = tokio::runtime::Runtime::new().unwrap();

        for (script, cause) in [
            ("mount --bind -o noexec data data", "cannot execute"),
            (
                "rm data/isthmus-wait; mount --bind -o ro data data",
                "Read-only",
            ),
            (
                "mount -t tmpfs none data; touch data/bridge",
                "a reboot empties /bin",
            ),
        ] {
            let mut node = TestNode::new();
            node.hold(&["a"]).unwrap();
            let _mounts = runtime.block_on(mount(&mut node, script));
            let failure = node.hold(&["a"]).unwrap_err();
            assert!(failure.contains(cause), "{failure}");
            assert_eq!(node.copy(), None, "{cause}");
        }
    });
}

#[test]
fn listed_pod_waits_until_it_has_rules() {
    in_namespaces(|| {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let mut node = TestNode::new();
        let _mounts = runtime.block_on(mount(
            &mut node,
            "mkdir proc; mount --bind /proc proc; touch pod; unshare --net=pod true",
        ));
        node.hold(&["a"]).unwrap();
        let plugin = Command::new(node.path("data").join(PLUGIN))
            .envs([
                ("CNI_COMMAND", "ADD"),
                ("CNI_ARGS", "K8S_POD_UID=a;K8S_POD_NAME=web"),
                ("CNI_NETNS", "/pod"),
            ])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn();
        let file = node.path("data").join(PODS).join("a");
        runtime
            .block_on(eventually(DEADLINE, async || {
                !fs::read(&file).unwrap().is_empty()
            }))
            .unwrap();

        // The running binary is replaced.
        fs::set_permissions(
            node.path("data").join(PLUGIN),
            std::os::unix::fs::PermissionsExt::from_mode(0o600),
        )
        .unwrap();
        node.plugin.installed = None;
        node.hold(&["a"]).unwrap();
        assert!(plugin.unwrap().wait_with_output().unwrap().status.success());
        let pod = Network::at(node.plugin.root.join("pod")).unwrap();
        pod.nft("list chain inet isthmus-ambient output").unwrap();
    });
}
