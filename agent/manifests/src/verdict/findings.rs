//! Which findings of the translation are differences from Istio.

use agent_objects::source_state::{Problem, Reason};
use agent_objects::{FieldPath, Kind};
use agent_policy::ServiceEntry;

use super::Verdict;

/// The missing object can be in another file or in the cluster. If it does not exist, Istio lacks
/// it too.
const OF_PARTIAL_INPUT: [Reason; 9] = [
    Reason::EmptySubset,
    Reason::InvalidCertificate,
    Reason::InvalidDelegate,
    Reason::SelectsNothing,
    Reason::UnknownClient,
    Reason::UnknownGateway,
    Reason::UnknownProvider,
    Reason::UnknownService,
    Reason::UnknownSubset,
];

/// Probable errors of the author, which have the same effect in Istio.
const ALSO_IN_ISTIO: [Reason; 13] = [
    Reason::ContradictingRules,
    Reason::HiddenRule,
    Reason::NotHttp,
    Reason::OpenService,
    Reason::PlainText,
    Reason::SameHost,
    Reason::SameWorkloads,
    Reason::ServerConflict,
    Reason::TokenNotRequired,
    Reason::UndeclaredProtocol,
    Reason::UnknownPort,
    Reason::UnusedHost,
    Reason::Weights,
];

/// `None` if the finding is no difference. A reason that is not listed here is one.
pub(super) fn verdict(finding: &Problem) -> Option<Verdict> {
    let Problem {
        reason, message, ..
    } = finding;
    let (kind, _) = finding.resource()?;
    let field = finding.field.as_ref()?;

    match reason {
        Reason::QuotaExceeded => Some(Verdict::Unsupported),
        Reason::UnsupportedBackend if field.to_string().ends_with(".kind") => {
            Some(Verdict::Unsupported)
        }
        // Istio has no limit for the matches of delegates.
        Reason::InvalidDelegate if message.contains("more than") => Some(Verdict::Unsupported),
        // Istio combines the endpoints of ServiceEntries with the same host and port.
        Reason::SameHost
            if *kind == ServiceEntry::RESOURCE
                && *field != FieldPath::of(&["spec", "addresses"]) =>
        {
            Some(Verdict::Differs)
        }
        _ if OF_PARTIAL_INPUT.contains(reason) || ALSO_IN_ISTIO.contains(reason) => None,
        _ => Some(Verdict::Differs),
    }
}
