use agent_objects::service_labels::ExportByLabel;

use super::*;
use crate::ca::SigningCommand;

const MINIMAL: &str = "
cluster = 'east'
clusterset = 'lab'
data_dir = '/var/lib/isthmus'
join.servers = ['127.0.0.1:7400']
source.files = '/etc/isthmus'
";

fn problems(text: &str) -> String {
    Config::parse(Path::new("agent.toml"), text)
        .unwrap_err()
        .to_string()
}

#[test]
fn minimal_configuration_gets_defaults() {
    let config = Config::parse(Path::new("agent.toml"), MINIMAL).unwrap();
    assert_eq!(config.trust_domain.as_str(), "east.lab");
    assert_eq!(config.network.as_str(), "east");
    assert_eq!(config.local.to_string(), "unix:/var/lib/isthmus/agent.sock");
    assert_eq!(config.dns.to_string(), "127.0.0.1:15053");
    assert_eq!(config.http.to_string(), "127.0.0.1:15014");
    assert_eq!(config.vip_view, VipView::unmapped());
    assert!(config.pod_vips && !config.has_separate_name_server);
}

#[test]
fn global_dns_and_its_namespaces_are_validated() {
    let dns =
        "global_dns.zone = 'global.example.com'\nglobal_dns.name_servers = ['ns.example.com']\n";
    let parse =
        |more: &str| Config::parse(Path::new("agent.toml"), &format!("{MINIMAL}{more}")).unwrap();
    assert_eq!(
        parse(dns).global_dns.unwrap().listen,
        ["127.0.0.1:15054".parse().unwrap()]
    );

    assert_eq!(
        parse(dns).global_hosts.namespaces,
        Some([].into()),
        "no namespace may publish by default"
    );

    for (list, expected) in [("['*']", None), ("[]", Some(0)), ("['edge']", Some(1))] {
        let config = parse(&format!(
            "local = {{ mesh = true, ingress = true }}\nglobal_hosts.namespaces = {list}"
        ));
        assert_eq!(
            config
                .mesh_settings()
                .global_hosts
                .namespaces
                .map(|all| all.len()),
            expected
        );
    }

    for (more, key) in [
        (format!("{dns}global_dns.ttl_seconds = 0"), "`global_dns`"),
        (
            "global_hosts.namespaces = ['edge', '*']".to_owned(),
            "`global_hosts.namespaces`",
        ),
        ("local.ingress = true".to_owned(), "`local.ingress`"),
    ] {
        assert!(
            problems(&format!("{MINIMAL}{more}")).contains(key),
            "{more}"
        );
    }
}

#[test]
fn examples_in_help_are_valid() {
    let (_, example) = crate::app::EXAMPLES
        .split_once("A configuration:\n")
        .unwrap();
    let (example, on_kubernetes) = example.split_once("On Kubernetes,").unwrap();
    let config = Config::parse(Path::new("agent.toml"), example).unwrap();
    assert_eq!(config.gateways.len(), 1);

    let (common, _) = example.split_once("  [source]\n").unwrap();
    let (_, tables) = on_kubernetes.split_once(":\n").unwrap();
    let pod = Environment {
        pod_ips: Some("10.0.0.7".to_owned()),
        ..Environment::default()
    };
    let config =
        Config::parse_in(Path::new("agent.toml"), &format!("{common}{tables}"), &pod).unwrap();
    let kubernetes = config.kubernetes().unwrap();
    assert_eq!(
        kubernetes.gateway_service.to_string(),
        "isthmus-system/isthmus-gateway"
    );
    assert_eq!(kubernetes.egress_ports.to_string(), "16000-24999");
    assert_eq!(kubernetes.control.as_ref().unwrap().accounts.len(), 1);
}

const KUBERNETES: &str = "
cluster = 'east'
clusterset = 'lab'
data_dir = '/var/lib/isthmus'
join.servers = ['127.0.0.1:7400']
";

#[test]
fn pod_environment_provides_kubernetes_defaults() {
    let pod = |ips: &str| Environment {
        pod_ips: Some(ips.to_owned()),
        pod_namespace: Some("mesh".to_owned()),
        ..Environment::default()
    };
    let text = format!("{KUBERNETES}[source.kubernetes]\n[control]\n");
    let parse = |text: &str, ips: &str| Config::parse_in(Path::new("a"), text, &pod(ips));
    let config = parse(&text, "fd00::1, 10.0.0.7,10.0.0.8").unwrap();
    assert_eq!(
        config.families,
        [IpFamily::IPv6, IpFamily::IPv4],
        "the primary family first"
    );
    let kubernetes = config.kubernetes().unwrap();
    assert_eq!(kubernetes.namespace.as_str(), "mesh");
    assert_eq!(
        kubernetes.gateway_service.to_string(),
        "mesh/isthmus-gateway"
    );
    let control = kubernetes.control.clone().unwrap();
    assert_eq!(control.listen.to_string(), "0.0.0.0:15012");
    assert_eq!(
        control.accounts.first().unwrap().to_string(),
        "mesh/isthmus-gateway"
    );
    assert!(kubernetes.write);

    assert_eq!(parse(&text, "10.0.0.7").unwrap().families, [IpFamily::IPv4]);
    let configured = format!("ip_families = ['IPv6']\n{text}");
    let families = parse(&configured, "10.0.0.7").unwrap().families;
    assert_eq!(families, [IpFamily::IPv6], "the file overrides the pod");
    let outside = Config::parse(Path::new("a"), &text).unwrap();
    assert_eq!(
        outside.families,
        [IpFamily::IPv4, IpFamily::IPv6],
        "outside of a pod"
    );
    assert_eq!(
        outside.kubernetes().unwrap().namespace.as_str(),
        "isthmus-system"
    );
    let error = parse(&text, "10.0.0").unwrap_err().to_string();
    assert!(
        error.contains("`ip_families`: `10.0.0` is not an IP address"),
        "{error}"
    );
}

#[test]
fn kubernetes_defaults_need_no_chart() {
    let parse = |keys: &str| {
        let text = format!("{KUBERNETES}[source.kubernetes]\n{keys}");
        Config::parse(Path::new("a"), &text).unwrap()
    };

    let config = parse("");
    assert!(config.has_separate_name_server && config.kubernetes().unwrap().imports.prefer_zone);

    for (keys, expected) in [
        ("", ExportByLabel::Namespaces),
        ("write = false", ExportByLabel::Off),
        ("export_by_label = 'off'", ExportByLabel::Off),
    ] {
        assert_eq!(parse(keys).kubernetes().unwrap().export_by_label, expected);
    }
}

#[test]
fn removed_keys_accept_only_the_values_that_release_0_5_needs() {
    let text = |keys: &str| format!("{KUBERNETES}[source.kubernetes]\n{keys}");
    let valid = "imports.addresses = 'clusterIP'\nlogin_api_group = 'login.isthmus.dev'";
    Config::parse(Path::new("a"), &text(valid)).unwrap();

    for (key, value, step) in [
        ("imports.addresses", "'vip'", "imports.addresses=clusterIP"),
        ("imports.addresses", "'auto'", "imports.addresses=clusterIP"),
        ("imports.keep_vips", "false", "remove both values"),
        ("login_api_group", "'isthmus.dev'", "your own RBAC rules"),
    ] {
        let errors = problems(&text(&format!("{key} = {value}")));
        assert!(errors.contains(key) && errors.contains(step), "{errors}");
    }
}

#[test]
fn configuration_requires_exactly_one_source() {
    for sources in ["", "source.files = '/f'\n[source.kubernetes]\n"] {
        let errors = problems(&format!(
            "{KUBERNETES}{}",
            if sources.is_empty() {
                "[source]\n"
            } else {
                sources
            }
        ));

        assert!(
            errors.contains("`source`: give either `files` or a table [source.kubernetes]"),
            "{errors}"
        );
    }

    let errors = problems(&format!(
        "{MINIMAL}[control]\n[gateway]\negress_ports = '1-2'\n"
    ));
    assert!(
        errors.contains("`control`: is supported only with [source.kubernetes]"),
        "{errors}"
    );
    assert!(errors.contains("`gateway`: is supported only"), "{errors}");
}

#[test]
fn all_invalid_kubernetes_values_are_reported() {
    let errors = problems(&format!(
        "{KUBERNETES}
[source.kubernetes]
namespace = 'Isthmus'
gateway_service = 'a.b'
[gateway]
egress_ports = '80-90'
[control]
listen = 'here'
gateway_accounts = ['isthmus-gateway', 'a/B']
ca_config_map = 'CA'
"
    ));

    for key in [
        "`source.kubernetes.namespace`: ",
        "`source.kubernetes.gateway_service`: ",
        "`gateway.egress_ports`: ports under 1024 require a privilege",
        "`control.listen`: invalid socket address",
        "`control.gateway_accounts`: `isthmus-gateway` is not namespace/name",
        "`control.gateway_accounts`: `a/B` is not",
        "`control.ca_config_map`: `CA` is not",
    ] {
        assert!(errors.contains(key), "{key} in {errors}");
    }
}

#[test]
fn unknown_key_is_reported_with_its_position() {
    let text = format!("clustre = 'x'\n{MINIMAL}");
    assert!(
        problems(&text).starts_with("agent.toml:1:1: `clustre`: unknown field"),
        "{}",
        problems(&text)
    );

    let text = format!("{MINIMAL}[dns]\nlisten = 5\n");
    assert!(
        problems(&text).starts_with("agent.toml:8:10: `dns.listen`: invalid type"),
        "{}",
        problems(&text)
    );
}

#[test]
fn all_invalid_values_are_reported() {
    let text = "
cluster = 'East'
clusterset = 'lab'
trust_domain = 'lab'
zone = 'a b'
data_dir = 'd'
vip_view = '127.0.0.0'
join.servers = []
source.files = 'f'
local.listen = '0.0.0.0:1'
dns.listen = 'here'
dns.upstream = ['1.1.1.1']
gateways = [{ address = '0.0.0.0:1', weight = 0 }, { address = 'x' }, { address = 'a b:1' }]
";

    let errors = problems(text);

    for key in [
        "`cluster`: cluster id has the character 'E'",
        "`zone`: zone has",
        "`join.servers`: the list of servers is empty",
        "`local.listen`: 0.0.0.0:1 is not a loopback address",
        "`dns.listen`: invalid socket address",
        "`dns.upstream`: invalid socket address",
        "`gateways[0].weight`: 0 is not between",
        "`gateways[0].address`: 0.0.0.0:1 is not an address that other clusters",
        "`gateways[1].address`: invalid socket address",
        "`vip_view`: invalid IP",
    ] {
        assert!(errors.contains(key), "{key} in {errors}");
    }
}

#[test]
fn contradictory_connectivity_is_reported() {
    let table = "inbound = false\nhttp_proxy = false\nrelay = true\nrelays = ['South']\nprivate_gateways = ['0.0.0.0:1']";
    let errors = problems(&format!("{MINIMAL}[connectivity]\n{table}\n"));

    for key in [
        "`connectivity.relay`: requires internal_port or internal_gateways",
        "`connectivity.relay`: requires inbound connections",
        "`connectivity.relays`: cluster id has the character 'S'",
        "`connectivity.private_gateways`: 0.0.0.0:1 is not an address",
    ] {
        assert!(errors.contains(key), "{key} in {errors}");
    }
}

#[test]
fn trust_domain_of_cluster_differs_from_clusterset() {
    let errors = problems(&format!("trust_domain = 'lab'\n{MINIMAL}"));
    assert!(
        errors.contains("`trust_domain`: must differ from the domain of the clusterset"),
        "{errors}"
    );
}

#[test]
fn vip_view_accepts_one_range_or_one_per_family() {
    let view = |text: &str| {
        Config::parse(Path::new("a"), &format!("{text}\n{MINIMAL}")).map(|c| c.vip_view)
    };
    assert!(view("vip_view = '127.241.0.0/16'\nip_families = ['IPv4']").is_ok());
    assert!(view("vip_view = ['127.241.0.0/16', 'fd00::/48']").is_ok());
    assert!(view("vip_view = 'fd00::/48'\nip_families = ['IPv4']").is_err());
    assert!(view("ip_families = []").is_err());
}

#[test]
fn ca_is_self_signed_provided_or_signed_by_a_command() {
    let source =
        |ca: &str| Config::parse(Path::new("a"), &format!("{MINIMAL}[ca]\n{ca}")).map(|c| c.ca);
    assert_eq!(source("").unwrap(), CaSource::SelfSigned);
    assert!(matches!(
        source("cert = 'a'\nkey = 'b'"),
        Ok(CaSource::Files { .. })
    ));

    let command = SigningCommand {
        program: "sign".into(),
        arguments: vec!["--hsm".to_owned()],
    };
    assert_eq!(
        source("upstream = ['sign', '--hsm']").unwrap(),
        CaSource::Command(command)
    );

    for invalid in [
        "cert = 'a'",
        "key = 'b'",
        "cert = 'a'\nkey = 'b'\nupstream = ['sign']",
    ] {
        assert!(source(invalid).is_err(), "{invalid}");
    }
}
