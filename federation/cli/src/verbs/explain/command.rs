//! Selects the explanation for the client: a cluster, a pod, or a client of a Gateway.

use super::{Explanation, Outcome};
use crate::arguments::{ConnectionArgs, ExplainArgs, Format, Target};
use crate::failure::{Failure, Kind};
use crate::output::print;
use crate::verbs::{explain_gateway, explain_pod, explain_request, without_servers};

pub(in crate::verbs) async fn run(
    connection: &ConnectionArgs,
    arguments: ExplainArgs,
    output: Format,
) -> Result<(), Failure> {
    let ExplainArgs {
        target,
        from,
        pod,
        gateway,
        mut request,
        cluster,
    } = arguments;
    let target = target.parse()?;
    if pod.is_none() && gateway.is_none() && request.is_present() {
        return Err(explain_request::without_pod());
    }

    if let Some(from) = from {
        return without_servers::explain(connection, &target, &from, output).await;
    }

    request.path = request.path.or(target.path);
    if let Some(gateway) = gateway {
        let mut report =
            explain_gateway::fetch(&cluster, &target.service, &gateway, &request).await?;
        select_port(&mut report.ports, target.port, |it| it.port)?;
        return print(&report, output);
    }

    // One of the three arguments is required.
    let pod = pod.unwrap_or_default();
    let mut report = explain_pod::fetch(&cluster, &target.service, &pod, &request).await?;
    select_port(&mut report.routes, target.port, |it| it.port)?;
    print(&report, output)
}

/// Keeps the entries of one port. If there is none, all stay.
fn select_port<T>(
    entries: &mut Vec<T>,
    port: Option<u16>,
    port_of: impl Fn(&T) -> u16,
) -> Result<(), Failure> {
    let Some(port) = port else {
        return Ok(());
    };

    if entries.iter().any(|entry| port_of(entry) == port) {
        entries.retain(|entry| port_of(entry) == port);
        return Ok(());
    }

    let mut existing: Vec<u16> = entries.iter().map(port_of).collect();
    existing.sort_unstable();
    existing.dedup();

    let existing: Vec<String> = existing.iter().map(u16::to_string).collect();
    let hint = format!("use one of its ports: {}", existing.join(", "));
    Err(Failure::new(Kind::NotFound, format!("the target has no port {port}")).hint(hint))
}

impl Explanation {
    /// Narrows the explanation to the name and the port that the client uses.
    #[must_use]
    pub fn for_target(mut self, target: &Target) -> Self {
        // The Service `NAME-clusterset` is in cluster.local too, but leads to all clusters.
        if target.is_cluster_local && self.host == target.service.host() {
            self.judge_local_name(&target.service);
        }

        if !self.ports.is_empty()
            && let Err(failure) = select_port(&mut self.ports, target.port, |it| it.number)
        {
            self.outcome = Outcome::NoPort;
            self.causes.requested_port = target.port;
            self.causes.next_step = failure.next_step().map(str::to_owned);
        }

        self
    }

    /// Returns a failure with a next step if the service is not reachable.
    pub fn to_result(&self) -> Result<(), Failure> {
        let Self { host, from, .. } = self;
        let failure = match self.outcome {
            Outcome::Reachable => return Ok(()),
            Outcome::NotExported => {
                Failure::new(Kind::NotFound, format!("no cluster exports {host}"))
            }
            Outcome::NoPort => Failure::new(Kind::NotFound, self.summary()),
            Outcome::NoReadyEndpoints => {
                Failure::new(Kind::Refused, format!("{host} has no healthy endpoints"))
            }
            Outcome::NoUsableExporter => Failure::new(
                Kind::Refused,
                format!("{host} is not reachable from cluster {from}"),
            ),
            Outcome::OutOfScope
            | Outcome::CallsFail
            | Outcome::NoNamespace
            | Outcome::NoLocalEndpoints => Failure::new(Kind::Refused, self.summary()),
        };

        match &self.causes.next_step {
            Some(step) => Err(failure.hint(step)),
            None => Err(failure),
        }
    }
}
