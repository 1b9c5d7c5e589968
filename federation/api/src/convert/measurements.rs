//! Measurements of a cluster.

use std::num::NonZeroU16;
use std::sync::Arc;

use federation_health::measurements::{
    AgentReplica, GatewayState, LinkSample, MAX_AGENTS, MAX_GATEWAYS, MAX_PODS, MAX_PROXIES,
    MAX_RULES, Measurements, ProxyState, RouteRule,
};
use federation_model::capacity::MAX_DEMANDS;
use federation_model::drain::MAX_PARTIAL_DRAINS;
use federation_model::failover_inputs::MAX_LINKS;
use federation_model::link_traffic::LinkCounters;
use federation_model::traffic::MAX_IMPORTS;
use federation_model::{ClusterId, ServiceId};

use super::health::{failures_from_wire, failures_to_wire};
use super::time::{certificate_from_wire, certificates_to_wire};
use super::traffic::{edges_to_wire, import_to_wire, report_from_wire};
use super::{ConvertError, capacity, field};
use crate::federation as wire;

/// Maximum length of a gateway's name, version or problem, in bytes.
pub(super) const MAX_TEXT_BYTES: usize = 2_048;
/// Maximum number of problems of a gateway.
const MAX_PROBLEMS: usize = 64;

impl TryFrom<wire::Measurements> for Measurements {
    type Error = ConvertError;
    fn try_from(from: wire::Measurements) -> Result<Self, ConvertError> {
        Ok(Self {
            version: field::bounded("version", from.version, MAX_TEXT_BYTES)?,
            agents: field::map("agents", from.agents, MAX_AGENTS, agent_from_wire)?,
            inputs: Arc::new(field::nested("outlook", from.outlook)?),
            links: field::map("links", from.links, MAX_LINKS, link_from_wire)?,
            gateways: field::map("gateways", from.gateways, MAX_GATEWAYS, gateway_state)?,
            envoys: from.envoys,
            traffic: report_from_wire(
                from.interval_millis,
                from.calls,
                from.edges,
                from.has_more_edges,
            )?,
            failing_targets: field::map(
                "failing_targets",
                from.failing_targets,
                MAX_IMPORTS,
                |target| {
                    let service = field::nested("service", target.service)?;
                    Ok((
                        (service, field::parse("cluster", &target.cluster)?),
                        target.failing_millis,
                    ))
                },
            )?,
            proxies: field::map("proxies", from.proxies, MAX_PROXIES, |proxy| {
                let problem = field::bounded("problem", proxy.problem, MAX_TEXT_BYTES)?;
                let problem = if problem.is_empty() {
                    None
                } else {
                    Some(problem)
                };

                let state = ProxyState {
                    connected_ms: proxy.connected_millis,
                    problem,
                };
                Ok((field::bounded("name", proxy.name, MAX_TEXT_BYTES)?, state))
            })?,
            failures: failures_from_wire(from.failures),
            certificates: from
                .certificates
                .iter()
                .filter_map(certificate_from_wire)
                .collect(),
            clock_offset_ms: from.clock_offset_millis,
            diagnostics: from.diagnostics.unwrap_or_default().into(),
            demand: capacity::demand_from_wire("demand", from.demand, MAX_DEMANDS)?,
            drained_connections: field::map(
                "drained_connections",
                Vec::from_iter(from.drained_connections),
                MAX_PARTIAL_DRAINS + 1,
                |(scope, count)| Ok((field::parse("scope", &scope)?, count)),
            )?,
            policy_problems: field::list(
                "policy_problems",
                from.policy_problems,
                MAX_PODS,
                |policy| field::bounded("", policy, MAX_TEXT_BYTES),
            )?,
            pods_without_sidecar: field::list(
                "pods_without_sidecar",
                from.pods_without_sidecar,
                MAX_PODS,
                |pod| field::bounded("", pod, MAX_TEXT_BYTES),
            )?,
            access: field::map("access", from.access, MAX_RULES, |access| {
                let rules = field::list("rules", access.rules, MAX_RULES, rule_from_wire)?;
                Ok((field::nested("service", access.service)?, rules))
            })?,
            rules: field::map("rules", from.rules, MAX_RULES, |port| {
                let rules = field::list("rules", port.rules, MAX_RULES, rule_from_wire)?;
                Ok((
                    (
                        field::nested("service", port.service)?,
                        field::port("port", port.port)?,
                    ),
                    rules,
                ))
            })?,
        })
    }
}

/// The cluster is left empty. The servers take it from the agent's certificate.
impl From<&Measurements> for wire::Measurements {
    fn from(from: &Measurements) -> Self {
        let gateway = |(name, state): (&String, &GatewayState)| wire::GatewayState {
            name: name.clone(),
            version: state.version.clone(),
            connected: state.connected,
            problems: state.problems.clone(),
        };

        let proxy = |(name, state): (&String, &ProxyState)| wire::ProxyState {
            name: name.clone(),
            connected_millis: state.connected_ms,
            problem: state.problem.clone().unwrap_or_default(),
        };

        let failing =
            |((service, cluster), millis): (&(ServiceId, ClusterId), &u64)| wire::FailingTarget {
                service: Some(service.into()),
                cluster: cluster.to_string(),
                failing_millis: *millis,
            };

        let access = |(service, rules): (&ServiceId, &Vec<RouteRule>)| wire::AccessRules {
            service: Some(service.into()),
            rules: rules.iter().cloned().map(rule_to_wire).collect(),
        };

        let rules = |((service, port), rules): (&(ServiceId, NonZeroU16), &Vec<RouteRule>)| {
            wire::PortRules {
                service: Some(service.into()),
                port: port.get().into(),
                rules: rules.iter().cloned().map(rule_to_wire).collect(),
            }
        };

        Self {
            cluster: String::new(),
            version: from.version.clone(),
            agents: from.agents.iter().map(agent_to_wire).collect(),
            outlook: Some(from.inputs.as_ref().into()),
            links: from.links.iter().map(link_to_wire).collect(),
            gateways: from.gateways.iter().map(gateway).collect(),
            demand: capacity::demand_to_wire(&from.demand),
            certificates: certificates_to_wire(&from.certificates),
            clock_offset_millis: from.clock_offset_ms,
            diagnostics: Some((&from.diagnostics).into())
                .filter(|it| *it != wire::Diagnostics::default()),
            drained_connections: from
                .drained_connections
                .iter()
                .map(|(scope, count)| (scope.to_string(), *count))
                .collect(),
            envoys: from.envoys,
            interval_millis: from.traffic.interval_ms,
            calls: from.traffic.imports.iter().map(import_to_wire).collect(),
            edges: edges_to_wire(&from.traffic.edges),
            has_more_edges: from.traffic.is_truncated,
            failing_targets: from.failing_targets.iter().map(failing).collect(),
            proxies: from.proxies.iter().map(proxy).collect(),
            failures: failures_to_wire(from.failures.clone()),
            policy_problems: from.policy_problems.clone(),
            pods_without_sidecar: from.pods_without_sidecar.iter().cloned().collect(),
            rules: from.rules.iter().map(rules).collect(),
            access: from.access.iter().map(access).collect(),
        }
    }
}

fn agent_from_wire(from: wire::AgentReplica) -> Result<(String, AgentReplica), ConvertError> {
    let wire::AgentReplica {
        name,
        version,
        is_leader,
        envoys,
    } = from;

    let version = field::bounded("version", version, MAX_TEXT_BYTES)?;
    Ok((
        field::bounded("name", name, MAX_TEXT_BYTES)?,
        AgentReplica {
            version,
            is_leader,
            envoys,
        },
    ))
}

fn agent_to_wire((name, agent): (&String, &AgentReplica)) -> wire::AgentReplica {
    let AgentReplica {
        version,
        is_leader,
        envoys,
    } = agent.clone();

    wire::AgentReplica {
        name: name.clone(),
        version,
        is_leader,
        envoys,
    }
}

fn rule_from_wire(from: wire::RouteRule) -> Result<RouteRule, ConvertError> {
    let text = |name, text| field::bounded(name, text, MAX_TEXT_BYTES);
    Ok(RouteRule {
        source: text("source", from.source)?,
        clients: text("clients", from.clients)?,
        conditions: text("conditions", from.conditions)?,
        action: text("action", from.action)?,
    })
}

fn rule_to_wire(
    RouteRule {
        source,
        clients,
        conditions,
        action,
    }: RouteRule,
) -> wire::RouteRule {
    wire::RouteRule {
        source,
        clients,
        conditions,
        action,
    }
}

/// Converts the link to one cluster.
///
/// # Errors
/// If the name of the cluster is invalid.
pub fn link_from_wire(from: wire::MeasuredLink) -> Result<(ClusterId, LinkSample), ConvertError> {
    let measured = from.p50_micros > 0;
    let sample = LinkSample {
        reachable: from.reachable,
        round_trip_micros: measured.then_some([from.p50_micros, from.p90_micros, from.p99_micros]),
        min_micros: Some(from.min_micros).filter(|micros| *micros > 0),
        age_ms: from.age_millis,
        loss_percent: u8::try_from(from.loss_percent.min(100)).unwrap_or(100),
        probes: from.probes,
        lost: from.lost,
        last_minute: LinkCounters {
            sent_bytes: from.sent_bytes,
            received_bytes: from.received_bytes,
            sent_segments: from.sent_segments,
            retransmitted_segments: from.retransmitted_segments,
        },
    };

    Ok((field::parse("cluster", &from.cluster)?, sample))
}

/// Converts the link to one cluster.
pub fn link_to_wire((cluster, sample): (&ClusterId, &LinkSample)) -> wire::MeasuredLink {
    let [p50_micros, p90_micros, p99_micros] = sample.round_trip_micros.unwrap_or_default();
    wire::MeasuredLink {
        cluster: cluster.to_string(),
        reachable: sample.reachable,
        p50_micros,
        p90_micros,
        p99_micros,
        min_micros: sample.min_micros.unwrap_or_default(),
        age_millis: sample.age_ms,
        loss_percent: sample.loss_percent.into(),
        probes: sample.probes,
        lost: sample.lost,
        sent_bytes: sample.last_minute.sent_bytes,
        received_bytes: sample.last_minute.received_bytes,
        sent_segments: sample.last_minute.sent_segments,
        retransmitted_segments: sample.last_minute.retransmitted_segments,
    }
}

fn gateway_state(from: wire::GatewayState) -> Result<(String, GatewayState), ConvertError> {
    let text = |name, text| field::bounded(name, text, MAX_TEXT_BYTES);
    let state = GatewayState {
        version: text("version", from.version)?,
        connected: from.connected,
        problems: field::list("problems", from.problems, MAX_PROBLEMS, |problem| {
            text("", problem)
        })?,
    };
    Ok((text("name", from.name)?, state))
}
