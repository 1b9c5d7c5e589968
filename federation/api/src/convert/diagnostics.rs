//! The diagnostics of a cluster. Invalid entries are left out and long texts are cut, so that they
//! do not invalidate the rest of a report.

use federation_health::diagnostics::{
    CaIssuer, Denials, ExportNote, LocalName, MAX_FAILING_EXPORTS, MAX_LOCAL_NAMES, MAX_NAMESPACES,
    MAX_NOTES, MAX_TARGET_PORTS, PortMapping,
};
use federation_health::ignored::{MAX_IGNORED, MAX_SCOPES};
use federation_health::{Diagnostics, IgnoredResource};
use federation_model::ServiceId;

use super::field;
use crate::federation as wire;

/// Maximum length of a text.
const MAX_CHARACTERS: usize = 500;

impl From<wire::Diagnostics> for Diagnostics {
    fn from(from: wire::Diagnostics) -> Self {
        let namespaces = from.missing_namespaces.iter().take(MAX_NAMESPACES);
        let notes = from.export_notes.into_iter().take(MAX_NOTES);
        let local_names = from.local_names.into_iter().take(MAX_LOCAL_NAMES);
        let mut diagnostics = Self {
            ignored: ignored_from_wire(from.ignored),
            missing_namespaces: namespaces.filter_map(|name| name.parse().ok()).collect(),
            ca_issuer: from.ca_issuer.map(|issuer| CaIssuer {
                ca: printable(&issuer.ca),
                issuer: printable(&issuer.issuer),
                root: printable(&issuer.root),
                root_key_id: printable(&issuer.root_key_id),
                name_constraints: issuer.name_constraints.as_deref().map(printable),
            }),
            denials: denials_from_wire(from.denials),
            export_notes: notes.filter_map(note_from_wire).collect(),
            local_names: local_names.filter_map(local_name_from_wire).collect(),
            lacks_recovery_secret: from.lacks_recovery_secret,
            ..Self::default()
        };

        let mappings = from.target_ports.into_iter();
        let mappings = mappings.take(MAX_FAILING_EXPORTS * MAX_TARGET_PORTS);
        for (service, mapping) in mappings.filter_map(mapping_from_wire) {
            let of_service = diagnostics.target_ports.entry(service).or_default();
            of_service.insert(mapping);
        }
        diagnostics
    }
}

impl From<&Diagnostics> for wire::Diagnostics {
    fn from(from: &Diagnostics) -> Self {
        let mut target_ports = Vec::new();
        for (service, mappings) in &from.target_ports {
            target_ports.extend(mappings.iter().map(|mapping| wire::PortMapping {
                service: Some(service.into()),
                port: mapping.port.get().into(),
                target: mapping.target.get().into(),
            }));
        }

        Self {
            ignored: ignored_to_wire(&from.ignored),
            missing_namespaces: from
                .missing_namespaces
                .iter()
                .map(ToString::to_string)
                .collect(),
            target_ports,
            denials: denials_to_wire(&from.denials),
            export_notes: from.export_notes.iter().map(note_to_wire).collect(),
            local_names: from.local_names.iter().map(local_name_to_wire).collect(),
            lacks_recovery_secret: from.lacks_recovery_secret,
            ca_issuer: from.ca_issuer.clone().map(|issuer| wire::CaIssuer {
                ca: issuer.ca,
                issuer: issuer.issuer,
                root: issuer.root,
                root_key_id: issuer.root_key_id,
                name_constraints: issuer.name_constraints,
            }),
        }
    }
}

/// Converts the first [`MAX_NOTES`] denials.
pub fn denials_from_wire(from: Vec<wire::Denial>) -> Denials {
    let convert = |from: wire::Denial| {
        let service = from.service?.try_into().ok()?;
        let client = from.client_cluster.parse().ok()?;
        Some(((service, client), printable(&from.policies)))
    };

    from.into_iter()
        .take(MAX_NOTES)
        .filter_map(convert)
        .collect()
}

pub fn denials_to_wire(from: &Denials) -> Vec<wire::Denial> {
    let denials = from
        .iter()
        .map(|((service, client), policies)| wire::Denial {
            service: Some(service.into()),
            client_cluster: client.to_string(),
            policies: policies.clone(),
        });
    denials.collect()
}

fn note_from_wire(from: wire::ExportNote) -> Option<ExportNote> {
    Some(ExportNote {
        service: from.service?.try_into().ok()?,
        text: printable(&from.text),
        next_step: Some(printable(&from.next_step)).filter(|step| !step.is_empty()),
    })
}

fn note_to_wire(from: &ExportNote) -> wire::ExportNote {
    wire::ExportNote {
        service: Some((&from.service).into()),
        text: printable(&from.text),
        next_step: from.next_step.clone().unwrap_or_default(),
    }
}

fn local_name_from_wire(from: wire::LocalName) -> Option<(ServiceId, LocalName)> {
    let name = if !from.obstacle.is_empty() {
        LocalName::Unsupported(printable(&from.obstacle))
    } else if from.has_ready_pods {
        LocalName::LocalPods
    } else if from.has_failed_over {
        LocalName::OtherClusters
    } else {
        LocalName::Unavailable
    };
    Some((from.service?.try_into().ok()?, name))
}

fn local_name_to_wire((service, name): (&ServiceId, &LocalName)) -> wire::LocalName {
    let obstacle = match name {
        LocalName::Unsupported(obstacle) => obstacle.clone(),
        LocalName::LocalPods | LocalName::OtherClusters | LocalName::Unavailable => String::new(),
    };

    wire::LocalName {
        service: Some(service.into()),
        has_ready_pods: *name == LocalName::LocalPods,
        has_failed_over: *name == LocalName::OtherClusters,
        obstacle,
    }
}

pub(super) fn ignored_from_wire(from: Vec<wire::IgnoredResource>) -> Vec<IgnoredResource> {
    let convert = |from: wire::IgnoredResource| {
        let scopes = from.services.iter().take(MAX_SCOPES);
        IgnoredResource {
            kind: printable(&from.kind),
            name: printable(&from.name),
            reason: printable(&from.reason),
            cause: printable(&from.cause),
            services: scopes.filter_map(|scope| scope.parse().ok()).collect(),
            is_unresolved: from.is_unresolved,
            is_security_policy: from.is_security_policy,
        }
    };

    from.into_iter().take(MAX_IGNORED).map(convert).collect()
}

pub(super) fn ignored_to_wire(from: &[IgnoredResource]) -> Vec<wire::IgnoredResource> {
    let convert = |from: &IgnoredResource| wire::IgnoredResource {
        kind: from.kind.clone(),
        name: from.name.clone(),
        reason: from.reason.clone(),
        cause: printable(&from.cause),
        services: from.services.iter().map(ToString::to_string).collect(),
        is_unresolved: from.is_unresolved,
        is_security_policy: from.is_security_policy,
    };

    from.iter().map(convert).collect()
}

fn mapping_from_wire(from: wire::PortMapping) -> Option<(ServiceId, PortMapping)> {
    let mapping = PortMapping {
        port: field::port("port", from.port).ok()?,
        target: field::port("target", from.target).ok()?,
    };
    Some((from.service?.try_into().ok()?, mapping))
}

/// These texts contain what users wrote, and operators see them in a terminal.
fn printable(text: &str) -> String {
    let characters = text.chars().take(MAX_CHARACTERS);
    characters
        .map(|c| if c.is_control() { ' ' } else { c })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hostile_diagnostics_are_cut_and_have_no_control_characters() {
        let resource = wire::IgnoredResource {
            cause: "\x1b[2J".repeat(1_000),
            services: vec!["not a scope".to_owned(), "demo/*".to_owned()],
            ..Default::default()
        };
        let diagnostics = Diagnostics::from(wire::Diagnostics {
            ignored: vec![resource; 2 * MAX_IGNORED],
            target_ports: vec![wire::PortMapping::default()],
            ..Default::default()
        });

        let first = &diagnostics.ignored[0];
        assert_eq!(diagnostics.ignored.len(), MAX_IGNORED);
        assert_eq!(first.cause, " [2J".repeat(MAX_CHARACTERS / 4));
        assert_eq!(first.services.len(), 1);
        assert!(diagnostics.target_ports.is_empty());
    }
}
