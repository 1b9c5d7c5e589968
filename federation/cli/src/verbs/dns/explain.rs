//! `dns explain`: the answer that the agent of a cluster gives to a DNS query, and why.
//!
//! Looks the name up in the records that the agent also makes from the catalog.

use std::sync::Arc;

use agent_dns::answer::{Answer, look_up};
use agent_dns::name::{ZoneName, parse};
use agent_dns::record::TTL_SECONDS;
use agent_exports::LocalView;
use agent_imports::pod_access::PodAccess;
use agent_imports::{FailoverContext, PlanConfig, VipView, plan};
use agent_ir::dns::{DnsKind, DnsTable};
use federation_model::{Cluster, ClusterId, IpFamily, ServiceId};
use hickory_proto::rr::{Name, RecordType};
use serde::Serialize;

use crate::arguments::parse_service;
use crate::catalog::CatalogView;
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::output::Report;
use crate::verbs::explain::{self, Outcome};

/// The answer to a query, and its reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DnsExplanation {
    pub name: String,
    #[serde(rename = "type")]
    pub record_type: String,
    /// The client cluster.
    pub from: String,
    /// `NOERROR`, `NXDOMAIN`, or absent if another server decides.
    pub code: Option<&'static str>,
    /// The records, without names and TTL.
    pub records: Vec<String>,
    /// Why the answer is this one.
    pub reason: String,
}

/// Reads the catalog and explains the answer to a query.
///
/// # Errors
/// If the name or the type is invalid, or the cluster does not exist.
pub async fn fetch(
    client: &Client,
    name: &str,
    record_type: &str,
    from: &ClusterId,
) -> Result<DnsExplanation, Failure> {
    let (all, visible) = explain::catalogs(client, from).await?;
    report(&all, &visible, name, record_type, from)
}

/// Creates the report from the whole catalog and the part that cluster `from` may see.
///
/// # Errors
/// If the name or the type is invalid.
pub fn report(
    all: &CatalogView,
    visible: &CatalogView,
    name: &str,
    record_type: &str,
    from: &ClusterId,
) -> Result<DnsExplanation, Failure> {
    let kind: RecordType = record_type.to_ascii_uppercase().parse().map_err(|_| {
        Failure::new(Kind::Usage, format!("unknown record type: {record_type}"))
            .hint("use A, AAAA, SRV or TXT")
    })?;
    let name = full_name(name)?;

    let mut table = visible
        .view
        .clusters
        .get(from)
        .and_then(|cluster| table(visible, cluster))
        .unwrap_or_default();

    // The agent reports the namespaces that it leaves out.
    let services = &mut Arc::make_mut(&mut table).services;
    if let Some(service) = service_of(&name)
        && explain::lacks_namespace(all, &service, from)
    {
        services.remove(&service);
    }

    let (code, records, reason) = match look_up(Some(&table), &name, kind) {
        None => {
            let reason =
                "the name is not under clusterset.local, so the agent asks its upstream servers"
                    .to_owned();
            (None, Vec::new(), reason)
        }
        Some(Answer::Records { answers, .. }) => {
            let records = answers
                .iter()
                .map(|record| record.data.to_string().trim().to_owned())
                .collect();
            (Some("NOERROR"), records, why_found(&table, &name))
        }
        Some(Answer::NoData) => (
            Some("NOERROR"),
            Vec::new(),
            format!("the name exists, but has no {kind} records"),
        ),
        Some(Answer::NxDomain | Answer::NotLoaded) => (
            Some("NXDOMAIN"),
            Vec::new(),
            why_missing(all, visible, &table, &name, from),
        ),
    };

    let name = name.to_string();
    let record_type = kind.to_string();
    let from = from.to_string();

    Ok(DnsExplanation {
        name,
        record_type,
        from,
        code,
        records,
        reason,
    })
}

/// The records that the agent of the cluster makes.
fn table(visible: &CatalogView, cluster: &Cluster) -> Option<Arc<DnsTable>> {
    let config = PlanConfig {
        cluster: cluster.id.clone(),
        trust_domain: cluster.trust_domain.clone(),
        bundle: None,
        // The federation does not know which families, ranges and ClusterIPs the cluster uses.
        vip_view: VipView::new(&[IpFamily::IPv4, IpFamily::IPv6], &[]).ok()?,
        listen_ports: None,
        namespaces: None,
        pod_access: PodAccess::default(),
        paths: agent_imports::LocalPaths::default(),
    };

    Some(
        plan(
            &visible.view,
            &LocalView::default(),
            &config,
            &FailoverContext::default(),
        )
        .dns,
    )
}

/// A service such as `echo.demo` stands for its full name.
fn full_name(text: &str) -> Result<Name, Failure> {
    let is_short = !text.ends_with('.') && !text.contains(".svc.");
    let service = if is_short {
        parse_service(text).ok()
    } else {
        None
    };

    let full = service.map_or_else(
        || text.trim_end_matches('.').to_owned(),
        |service| service.host(),
    );

    Name::from_ascii(format!("{full}.")).map_err(|error| {
        Failure::new(Kind::Usage, format!("invalid name {text}: {error}"))
            .hint("use a full name, or a service such as echo.demo")
    })
}

/// The service that a name belongs to.
fn service_of(name: &Name) -> Option<ServiceId> {
    match parse(name)? {
        ZoneName::Service(service)
        | ZoneName::PortProtocol(service, _)
        | ZoneName::Port { service, .. }
        | ZoneName::Cluster(service, _)
        | ZoneName::Endpoint { service, .. } => Some(service),
        ZoneName::Apex
        | ZoneName::Version
        | ZoneName::Services
        | ZoneName::Namespace(_)
        | ZoneName::Unknown => None,
    }
}

fn why_found(table: &DnsTable, name: &Name) -> String {
    let Some(service) = service_of(name).and_then(|id| table.services.get(&id)) else {
        return "the agent has this record itself".to_owned();
    };

    let kind = match &service.kind {
        DnsKind::Vip(_) => {
            "the service has a VIP, which routes to all clusters that export it (in its own range if the cluster has a `vip_view`). Pods get the ClusterIP of the ServiceImport instead"
        }
        DnsKind::Headless(_) => "the service is headless, so clients get its ready endpoints",
    };

    kind.to_owned()
}

fn why_missing(
    all: &CatalogView,
    visible: &CatalogView,
    table: &DnsTable,
    name: &Name,
    from: &ClusterId,
) -> String {
    let Some(service) = service_of(name) else {
        return "names of this form do not exist".to_owned();
    };
    if table.services.contains_key(&service) {
        return format!("{service} exists, but not this port, cluster or endpoint");
    }

    match explain::report(all, visible, &service, from).outcome {
        Outcome::NotExported => format!("no cluster exports {service}"),
        Outcome::OutOfScope => format!("{service} is not exported to cluster {from}"),
        Outcome::NoNamespace => format!(
            "{from} lacks the namespace; in {from}, run: kubectl create namespace {}",
            service.namespace
        ),
        _ => format!("{service} is headless, and has no ready endpoint that {from} can use"),
    }
}

impl DnsExplanation {
    /// Returns a failure with a next step if the name does not exist.
    pub fn to_result(&self) -> Result<(), Failure> {
        let Self { name, from, .. } = self;
        if self.code != Some("NXDOMAIN") {
            return Ok(());
        }

        Err(Failure::new(
            Kind::NotFound,
            format!("{name} does not exist in cluster {from}"),
        )
        .hint("list the exported services: isthmus services"))
    }
}

impl Report for DnsExplanation {
    fn to_text(&self) -> String {
        let Self {
            name,
            record_type,
            from,
            records,
            reason,
            ..
        } = self;

        let code = self.code.unwrap_or("depends on the upstream servers");
        let records: String = records
            .iter()
            .map(|record| format!("  {record_type} {record}, for {TTL_SECONDS} seconds\n"))
            .collect();
        format!("{name} {record_type} in cluster {from}: {code}\n{records}Reason: {reason}.\n")
    }
}
