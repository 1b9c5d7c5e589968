//! Which defaults of release 0.5 an installation still has. Pure.

use std::collections::BTreeMap;

use federation_api::federation::StatusResponse;
use serde_json::Value;

/// The configuration that the chart of release 0.5 has written. It leaves out the key of each
/// earlier default. The file of a disabled component is null.
#[derive(Debug, Default)]
pub(super) struct Installed {
    pub(super) agent: Value,
    pub(super) gateway: Value,
    pub(super) node: Value,
    /// The container ports of the agent, by name.
    pub(super) agent_ports: BTreeMap<String, u64>,
}

/// A default that changes, unless the chart value `setting` is set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Rule {
    pub(super) setting: &'static str,
    pub(super) description: &'static str,
}

const POD_VIPS: Rule = Rule {
    setting: "podVips",
    description: "each pod of an exported headless Service takes a Service in the other clusters; give clusters whose pods reach each other the same network, or set it to false",
};
const PREFER_ZONE: Rule = Rule {
    setting: "imports.preferZone",
    description: "clients without a proxy follow trafficDistribution; to keep ignoring it, set it to false",
};
const LABELS: Rule = Rule {
    setting: "exports.byLabel",
    description: "the label isthmus.dev/export=true of a namespace exports its Services; set it to namespaces or off",
};
const LOGIN_GROUP: Rule = Rule {
    setting: "login.apiGroup",
    description: "only the API group login.isthmus.dev grants roles; add it to your own RBAC rules for roles",
};
const NAME_CONSTRAINTS: Rule = Rule {
    setting: "agent.ca.nameConstraints",
    description: "cert-manager issues the CA again, with name constraints; with Vault or cert-manager before 1.17, set it to false",
};
const SIDECAR_ADDRESS: Rule = Rule {
    setting: "sidecars.clientAddress",
    description: "new pods with a sidecar see their clients as 169.254.15.6, and not as local processes; check rules that name addresses, such as samehost",
};
const SIDECAR_CPU: Rule = Rule {
    setting: "sidecars.resources.requests.cpu",
    description: "new sidecars request 50m instead of 10m; check the quotas, or set it to 10m",
};
const AMBIENT_ADDRESS: Rule = Rule {
    setting: "ambient.clientAddress",
    description: "ambient pods see the addresses of their clients at once, and not their own; check rules that name addresses, such as samehost",
};
const ACCESS_LOG: Rule = Rule {
    setting: "gateway.accessLog",
    description: "the east-west gateways log failed connections; to keep the log empty, set it to off",
};
const NAME_SERVER: Rule = Rule {
    setting: "globalDns.ownPods",
    description: "the name server moves to its own pods, and pauses until they are ready; keep the name servers of other clusters running",
};
const WEBHOOK_PORT: Rule = Rule {
    setting: "sidecars.webhookPort",
    description: "the webhook moves from port 15017 to 10250; if a firewall names the port, set it to 15017",
};
pub(super) const FENCES: Rule = Rule {
    setting: "server.drainsAreLastResort",
    description: "a drain leaves its cluster as the last resort; add --fence to each drain that must be a fence, and set it to true",
};
const OFFLINE_DAYS: Rule = Rule {
    setting: "server.maxOfflineDays",
    description: "a cluster that was off for more than 90 days returns without a token; to keep the limit, set it to 90",
};
const REMOVALS: Rule = Rule {
    setting: "isthmus clusters remove",
    description: "it refuses to remove the last target of a client also without a terminal; add --force to such scripts",
};
const PROMOTIONS: Rule = Rule {
    setting: "isthmus promote",
    description: "it refuses a fenced cluster also without a terminal; add --force to such scripts",
};

/// `values` are the next values, without the defaults of the chart.
pub(super) fn of_cluster(installed: &Installed, values: &Value) -> Vec<Rule> {
    let Installed {
        agent,
        gateway,
        node,
        agent_ports,
    } = installed;

    let source = get(agent, "source.kubernetes");
    let writes = get(source, "write") == true;
    let sidecars = get(agent, "sidecars");
    let lacks_constraints =
        !lacks(values, "agent.ca.issuerRef.name") && lacks(agent, "ca.expect_name_constraints");
    let has_small_request = sidecars.is_object() && lacks(sidecars, "resources.default_cpu");
    let has_old_port =
        agent_ports.get("webhook") == Some(&15_017) && get(values, "agent.hostNetwork") != true;

    let candidates = [
        (POD_VIPS, lacks(agent, "pod_vips")),
        (PREFER_ZONE, writes && lacks(source, "imports.prefer_zone")),
        (LABELS, writes && lacks(source, "export_by_label")),
        (LOGIN_GROUP, writes && lacks(source, "login_api_group")),
        (NAME_CONSTRAINTS, lacks_constraints),
        (SIDECAR_ADDRESS, uses_pod_address(sidecars)),
        (SIDECAR_CPU, has_small_request),
        (AMBIENT_ADDRESS, uses_pod_address(node)),
        (
            ACCESS_LOG,
            gateway.is_object() && lacks(gateway, "access_log"),
        ),
        (NAME_SERVER, agent_ports.contains_key("global-dns")),
        (WEBHOOK_PORT, has_old_port),
    ];
    without_choice(candidates, values)
}

pub(super) fn of_server(status: &StatusResponse, values: &Value) -> Vec<Rule> {
    let candidates = [
        (FENCES, !status.drains_are_last_resort),
        (OFFLINE_DAYS, status.keeps_earlier_defaults),
        (REMOVALS, status.keeps_earlier_defaults),
        (PROMOTIONS, !status.guards_promotions),
    ];
    without_choice(candidates, values)
}

fn uses_pod_address(table: &Value) -> bool {
    let address = get(table, "client_address");
    table.is_object() && (address.is_null() || address == "pod")
}

/// The rules whose earlier default is in use, and whose value the operator has not chosen.
fn without_choice<const N: usize>(candidates: [(Rule, bool); N], values: &Value) -> Vec<Rule> {
    let mut rules = Vec::new();
    for (rule, is_in_use) in candidates {
        if is_in_use && lacks(values, rule.setting) {
            rules.push(rule);
        }
    }
    rules
}

/// The value at a path such as `imports.preferZone`; null if there is none.
fn get<'a>(map: &'a Value, path: &str) -> &'a Value {
    let found = path.split('.').try_fold(map, |map, key| map.get(key));
    found.unwrap_or(&Value::Null)
}

fn lacks(map: &Value, path: &str) -> bool {
    get(map, path).is_null()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn installed(agent: &str, gateway: &str, node: &str, ports: &[(&str, u64)]) -> Installed {
        Installed {
            agent: toml::from_str(agent).unwrap(),
            gateway: toml::from_str(gateway).unwrap(),
            node: toml::from_str(node).unwrap(),
            agent_ports: ports
                .iter()
                .map(|&(name, port)| (name.to_owned(), port))
                .collect(),
        }
    }

    #[test]
    fn earliest_installation_lists_each_default_that_is_not_chosen() {
        let ports = [("webhook", 15_017), ("global-dns", 15_054)];
        let earliest = installed("source.kubernetes.write = true\n[sidecars]", "", "", &ports);
        let values = json!({"podVips": false, "agent": {"ca": {"issuerRef": {"name": "vault"}}}});

        assert_eq!(
            of_cluster(&earliest, &values),
            [
                PREFER_ZONE,
                LABELS,
                LOGIN_GROUP,
                NAME_CONSTRAINTS,
                SIDECAR_ADDRESS,
                SIDECAR_CPU,
                AMBIENT_ADDRESS,
                ACCESS_LOG,
                NAME_SERVER,
                WEBHOOK_PORT
            ]
        );
    }

    #[test]
    fn installation_with_the_defaults_of_release_0_5_lists_nothing() {
        let agent = "
            pod_vips = true
            sidecars = {client_address = 'fixed', resources.default_cpu = '50m'}
            [source.kubernetes]
            write = true
            imports.prefer_zone = true
            export_by_label = 'namespaces'
            login_api_group = 'login.isthmus.dev'";
        let node = "client_address = 'original'";
        let new = installed(agent, "access_log = 'errors'", node, &[("webhook", 10_250)]);

        assert_eq!(of_cluster(&new, &Value::Null), []);
    }

    #[test]
    fn fences_are_listed_until_the_operator_confirms_the_change() {
        let status = StatusResponse {
            guards_promotions: true,
            ..StatusResponse::default()
        };
        let confirmed = json!({"server": {"drainsAreLastResort": true}});

        assert_eq!(of_server(&status, &Value::Null), [FENCES]);
        assert_eq!(of_server(&status, &confirmed), []);
    }
}
