//! What the agent reports to the federation servers, so that commands can name a cause.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_mcs::FailoverState;
use agent_objects::source_state::{Problem, Reason, Severity};
use agent_objects::{GLOBAL_NAMESPACE, LocalObjects, ObjectKey, Resource};
use federation_health::diagnostics::{
    CaIssuer, LocalName, MAX_LOCAL_NAMES, MAX_NAMESPACES, MAX_TARGET_PORTS, PortMapping,
};
use federation_health::ignored::{FILE, MAX_SCOPES};
use federation_health::{Diagnostics, IgnoredResource};
use federation_model::policy::Scope;
use federation_model::{Namespace, ServiceId};

use super::StatusPage;
use super::export_notes::export_notes;
use crate::report_limits;

impl StatusPage {
    pub(crate) fn diagnostics(&self) -> Diagnostics {
        let source = Arc::clone(&self.source.borrow());
        let found = Arc::clone(&self.route_problems.borrow());
        let problems = source.problems.iter().chain(found.iter());
        let problems = report_limits::ignored(problems.filter(|problem| problem.means_ignored()));

        Diagnostics {
            ignored: problems
                .map(|problem| ignored(problem, &source.objects))
                .collect(),
            missing_namespaces: self.missing_namespaces(&source.objects),
            target_ports: self.target_ports(),
            ca_issuer: Some(self.ca_issuer()),
            export_notes: export_notes(&Arc::clone(&self.local.borrow()), &source.objects),
            local_names: self.local_names(),
            lacks_recovery_secret: self
                .recovery_file
                .as_ref()
                .is_some_and(|file| !file.exists()),
            ..Diagnostics::default()
        }
    }

    fn local_names(&self) -> BTreeMap<ServiceId, LocalName> {
        let Some(controller) = self
            .kubernetes
            .as_ref()
            .and_then(|it| it.controller.as_ref())
        else {
            return BTreeMap::new();
        };

        let states = Arc::clone(&controller.borrow().failover_states);
        let states = states.iter().take(MAX_LOCAL_NAMES);
        states
            .map(|(id, state)| (id.clone(), local_name(*state)))
            .collect()
    }

    /// Only an agent that writes ServiceImports needs their namespaces.
    fn missing_namespaces(&self, objects: &LocalObjects) -> BTreeSet<Namespace> {
        if self
            .kubernetes
            .as_ref()
            .is_none_or(|it| it.controller.is_none())
        {
            return BTreeSet::new();
        }

        let view = Arc::clone(&self.view.borrow());
        let used: BTreeSet<&Namespace> = view.exports.keys().map(|id| &id.namespace).collect();
        let missing = used
            .into_iter()
            .filter(|it| !objects.namespaces.contains(*it));
        missing.take(MAX_NAMESPACES).cloned().collect()
    }

    fn target_ports(&self) -> BTreeMap<ServiceId, BTreeSet<PortMapping>> {
        let local = Arc::clone(&self.local.borrow());
        let failing = self
            .client
            .get()
            .map(|client| client.failing_exports.borrow().clone());

        let mappings = |service: ServiceId| {
            let ready = local
                .exports
                .get(&service)?
                .backends
                .iter()
                .filter(|it| it.ready);
            let all: BTreeSet<PortMapping> = ready
                .filter_map(|it| {
                    Some(PortMapping {
                        port: it.port,
                        target: it.address.port().try_into().ok()?,
                    })
                })
                .collect();
            Some((service, all.into_iter().take(MAX_TARGET_PORTS).collect()))
        };
        failing.into_iter().flatten().filter_map(mappings).collect()
    }

    fn ca_issuer(&self) -> CaIssuer {
        let signing_ca = Arc::clone(&self.trust.borrow().signing_ca);
        let ca = signing_ca.id().to_string();
        let name_constraints = Some(signing_ca.chain().name_constraints().to_string());

        match signing_ca.chain().origin() {
            Some(origin) => CaIssuer {
                ca,
                issuer: origin.issuer,
                root: origin.root,
                root_key_id: origin.root_key_id,
                name_constraints,
            },
            None => CaIssuer {
                ca,
                name_constraints,
                ..CaIssuer::default()
            },
        }
    }
}

fn local_name(state: FailoverState) -> LocalName {
    match state {
        FailoverState::LocalPods => LocalName::LocalPods,
        FailoverState::OtherClusters => LocalName::OtherClusters,
        FailoverState::Unavailable => LocalName::Unavailable,
        FailoverState::Unsupported(obstacle) => LocalName::Unsupported(obstacle.to_string()),
    }
}

fn ignored(problem: &Problem, objects: &LocalObjects) -> IgnoredResource {
    let mut ignored = IgnoredResource {
        reason: problem.reason.as_str().to_owned(),
        cause: report_limits::cut(&problem.cause()),
        is_security_policy: problem.concerns_security(),
        ..IgnoredResource::default()
    };

    let Some((kind, key)) = problem.resource() else {
        ignored.kind = FILE.to_owned();
        ignored.name = match problem.line {
            Some(line) => format!("{}:{line}", problem.file),
            None => problem.file.clone(),
        };
        // An invalid file can contain any resource.
        if problem.severity == Severity::Error {
            ignored.services.push(Scope::All);
        }
        return ignored;
    };

    let lacks_service = kind.kind == "ServiceExport"
        && key
            .service_id()
            .is_some_and(|id| !objects.services.contains_key(&id));
    ignored.kind = kind.kind.to_owned();
    ignored.name = key.to_string();
    ignored.services = services(kind, key, objects);
    ignored.is_unresolved = lacks_service
        || matches!(
            problem.reason,
            Reason::UnknownImport | Reason::SelectsNothing
        );
    ignored
}

/// The services that a resource can affect.
fn services(kind: &Resource, key: &ObjectKey, objects: &LocalObjects) -> Vec<Scope> {
    let namespace = |name: &str| Vec::from_iter(name.parse().ok().map(Scope::Namespace));

    match kind.kind {
        "ServiceExport" | "Service" => Vec::from_iter(key.service_id().map(Scope::Service)),
        "Namespace" => namespace(&key.name),
        "TrafficOverride" => vec![Scope::All],
        "FailoverPolicy"
            if let Some(policy) = objects.policies.get(key)
                && policy.scopes.len() <= MAX_SCOPES =>
        {
            policy.scopes.iter().cloned().collect()
        }
        _ if *key.namespace == *GLOBAL_NAMESPACE => vec![Scope::All],
        _ => namespace(&key.namespace),
    }
}
