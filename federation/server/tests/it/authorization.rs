//! Authorization of every gRPC method for every kind of caller, against real servers over TLS.
//!
//! [`CALLS`] must list exactly the methods of the protos.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, SystemTime};

use federation_model::{ServerId, SpiffeId, TrustDomain, UserRole};
use federation_testkit::eventually;
use federation_trust::csr::verify_csr;
use federation_trust::{DomainCa, Identity, Lifetime, PrivateKey, SharedIdentity, infra};
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

use crate::harness::{Federation, LONG, lifetime};

/// The callers that a method accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Allowed {
    All,
    Agents,
    /// Also those whose certificate has expired recently.
    ReturningAgents,
    Viewers,
    Operators,
    Admins,
    Servers,
    /// Also those that are no members.
    AnyServers,
}

/// The response to an empty message from an allowed caller; `None`: success.
type EmptyMessageResult = Option<(Code, &'static str)>;

const INVALID: Code = Code::InvalidArgument;

/// Every method, its allowed callers, and its response to an empty message.
const CALLS: &[(&str, Allowed, EmptyMessageResult)] = &[
    (
        "isthmus.federation.v1.Federation/Join",
        Allowed::All,
        Some((INVALID, "bad_cluster")),
    ),
    (
        "isthmus.federation.v1.Federation/Renew",
        Allowed::ReturningAgents,
        Some((INVALID, "bad_csr")),
    ),
    (
        "isthmus.federation.v1.Federation/Publish",
        Allowed::Agents,
        Some((INVALID, "invalid")),
    ),
    (
        "isthmus.federation.v1.Federation/Watch",
        Allowed::Agents,
        Some((Code::FailedPrecondition, "agent_too_old")),
    ),
    (
        "isthmus.federation.v1.Federation/Report",
        Allowed::Agents,
        Some((INVALID, "invalid")),
    ),
    (
        "isthmus.federation.v1.Federation/Measure",
        Allowed::Agents,
        Some((INVALID, "invalid")),
    ),
    (
        "isthmus.federation.v1.Federation/Count",
        Allowed::Agents,
        Some((INVALID, "invalid")),
    ),
    (
        "isthmus.federation.v1.Federation/Login",
        Allowed::Agents,
        Some((Code::PermissionDenied, "logins_not_granted")),
    ),
    (
        "isthmus.federation.v1.Admin/GrantCluster",
        Allowed::Admins,
        Some((INVALID, "bad_cluster")),
    ),
    ("isthmus.federation.v1.Admin/Status", Allowed::Viewers, None),
    (
        "isthmus.federation.v1.Admin/Members",
        Allowed::Viewers,
        None,
    ),
    (
        "isthmus.federation.v1.Admin/AddMember",
        Allowed::Admins,
        Some((INVALID, "bad_address")),
    ),
    (
        "isthmus.federation.v1.Admin/PromoteMember",
        Allowed::Admins,
        Some((Code::NotFound, "not_a_member")),
    ),
    (
        "isthmus.federation.v1.Admin/RemoveMember",
        Allowed::Admins,
        Some((Code::NotFound, "not_a_member")),
    ),
    (
        "isthmus.federation.v1.Admin/TransferLeadership",
        Allowed::Admins,
        None,
    ),
    (
        "isthmus.federation.v1.Admin/CreateToken",
        Allowed::Admins,
        Some((INVALID, "bad_cluster")),
    ),
    (
        "isthmus.federation.v1.Admin/ListTokens",
        Allowed::Admins,
        None,
    ),
    (
        "isthmus.federation.v1.Admin/RevokeToken",
        Allowed::Admins,
        Some((Code::NotFound, "unknown_token")),
    ),
    (
        "isthmus.federation.v1.Admin/AssignTrustDomain",
        Allowed::Admins,
        Some((INVALID, "bad_cluster")),
    ),
    (
        "isthmus.federation.v1.Admin/Rotations",
        Allowed::Viewers,
        None,
    ),
    (
        "isthmus.federation.v1.Admin/Rotate",
        Allowed::Admins,
        Some((INVALID, "bad_cluster")),
    ),
    (
        "isthmus.federation.v1.Admin/AbortRotation",
        Allowed::Admins,
        Some((INVALID, "bad_cluster")),
    ),
    (
        "isthmus.federation.v1.Admin/Revoke",
        Allowed::Admins,
        Some((INVALID, "invalid")),
    ),
    (
        "isthmus.federation.v1.Admin/Relationships",
        Allowed::Viewers,
        None,
    ),
    (
        "isthmus.federation.v1.Admin/Federate",
        Allowed::Admins,
        Some((INVALID, "bad_trust_domain")),
    ),
    (
        "isthmus.federation.v1.Admin/EndRelationship",
        Allowed::Admins,
        Some((INVALID, "bad_trust_domain")),
    ),
    (
        "isthmus.federation.v1.Admin/Drain",
        Allowed::Operators,
        Some((INVALID, "bad_cluster")),
    ),
    (
        "isthmus.federation.v1.Admin/StartDrain",
        Allowed::Operators,
        Some((INVALID, "bad_cluster")),
    ),
    ("isthmus.federation.v1.Admin/Drains", Allowed::Viewers, None),
    ("isthmus.federation.v1.Admin/Demand", Allowed::Viewers, None),
    (
        "isthmus.federation.v1.Admin/GrantHost",
        Allowed::Admins,
        Some((INVALID, "bad_host")),
    ),
    (
        "isthmus.federation.v1.Admin/RemoveCluster",
        Allowed::Admins,
        Some((INVALID, "bad_cluster")),
    ),
    (
        "isthmus.federation.v1.Admin/Catalog",
        Allowed::Viewers,
        None,
    ),
    (
        "isthmus.federation.v1.Admin/Traffic",
        Allowed::Viewers,
        None,
    ),
    ("isthmus.federation.v1.Admin/Links", Allowed::Viewers, None),
    (
        "isthmus.federation.v1.Admin/Incidents",
        Allowed::Viewers,
        None,
    ),
    (
        "isthmus.federation.v1.Admin/Transfers",
        Allowed::Viewers,
        None,
    ),
    (
        "isthmus.federation.v1.Admin/Graph",
        Allowed::Viewers,
        Some((INVALID, "invalid")),
    ),
    (
        "isthmus.federation.v1.Admin/OpenDashboard",
        Allowed::Viewers,
        None,
    ),
    ("isthmus.federation.v1.Admin/Audit", Allowed::Viewers, None),
    ("isthmus.federation.v1.Admin/Backup", Allowed::Admins, None),
    (
        "isthmus.raft.v1.Raft/AppendEntries",
        Allowed::Servers,
        Some((INVALID, "")),
    ),
    (
        "isthmus.raft.v1.Raft/Vote",
        Allowed::Servers,
        Some((INVALID, "")),
    ),
    (
        "isthmus.raft.v1.Raft/InstallSnapshot",
        Allowed::Servers,
        Some((INVALID, "")),
    ),
    (
        "isthmus.raft.v1.Raft/Propose",
        Allowed::Servers,
        Some((INVALID, "")),
    ),
    (
        "isthmus.raft.v1.Raft/About",
        Allowed::AnyServers,
        Some((INVALID, "")),
    ),
    (
        "isthmus.raft.v1.Raft/Manage",
        Allowed::Servers,
        Some((INVALID, "")),
    ),
    (
        "isthmus.raft.v1.Raft/TakeOver",
        Allowed::Servers,
        Some((INVALID, "")),
    ),
    ("isthmus.raft.v1.Raft/Share", Allowed::Servers, None),
];

/// The kinds of callers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Caller {
    Anonymous,
    Agent,
    OtherAgent,
    Gateway,
    Workload,
    Viewer,
    Operator,
    Admin,
    Server,
    OtherServer,
    ForgedCa,
    Expired,
    OtherClusterset,
}

const CALLERS: [Caller; 13] = [
    Caller::Anonymous,
    Caller::Agent,
    Caller::OtherAgent,
    Caller::Gateway,
    Caller::Workload,
    Caller::Viewer,
    Caller::Operator,
    Caller::Admin,
    Caller::Server,
    Caller::OtherServer,
    Caller::ForgedCa,
    Caller::Expired,
    Caller::OtherClusterset,
];

/// The result of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Accepted,
    /// The method refuses it and counts the reason.
    Refused(Code, &'static str),
    /// The Raft port refuses it.
    NotAMember,
    /// The TLS handshake fails and counts the reason.
    HandshakeFailed(&'static str),
}

fn expected(allowed: Allowed, caller: Caller) -> Outcome {
    use Outcome::{Accepted, HandshakeFailed, Refused};

    match (caller, allowed) {
        (Caller::OtherServer, Allowed::AnyServers) => Accepted,
        (Caller::OtherServer, Allowed::Servers) => Outcome::NotAMember,
        (_, Allowed::AnyServers) => expected(Allowed::Servers, caller),
        // Certificates that the clusterset CA did not sign fail in the handshake.
        (Caller::Gateway | Caller::Workload | Caller::ForgedCa | Caller::OtherClusterset, _)
        | (Caller::Expired, Allowed::Servers) => HandshakeFailed("bad_certificate"),
        (Caller::Server, Allowed::Servers) => Accepted,
        (Caller::Anonymous, Allowed::Servers) => HandshakeFailed("no_certificate"),
        (_, Allowed::Servers) => HandshakeFailed("not_authorized"),
        (_, Allowed::All) => Accepted,
        (Caller::Anonymous, _) => Refused(Code::Unauthenticated, "no_certificate"),
        (Caller::Agent | Caller::OtherAgent, Allowed::Agents | Allowed::ReturningAgents)
        | (Caller::Expired, Allowed::ReturningAgents)
        | (Caller::Admin, Allowed::Viewers | Allowed::Operators | Allowed::Admins)
        | (Caller::Operator, Allowed::Viewers | Allowed::Operators)
        | (Caller::Viewer, Allowed::Viewers) => Accepted,
        (Caller::Viewer | Caller::Operator, Allowed::Operators | Allowed::Admins) => {
            Refused(Code::PermissionDenied, "role_required")
        }
        (Caller::Expired, _) => Refused(Code::Unauthenticated, "expired"),
        (_, Allowed::Agents | Allowed::ReturningAgents) => {
            Refused(Code::PermissionDenied, "not_an_agent")
        }
        (_, Allowed::Viewers | Allowed::Operators | Allowed::Admins) => {
            Refused(Code::PermissionDenied, "not_an_admin")
        }
    }
}

fn issued(ca: &DomainCa, id: &SpiffeId, lifetime: Lifetime) -> SharedIdentity {
    let key = PrivateKey::generate().unwrap();
    let csr = verify_csr(&key.csr().unwrap().0).unwrap();
    SharedIdentity::new(Identity::new(ca.issue(&csr, id, lifetime).unwrap(), &key).unwrap())
}

fn identity(federation: &Federation, caller: Caller) -> Option<SharedIdentity> {
    let ours = &federation.clusterset;
    let agent = |clusterset: &TrustDomain, cluster: &str| {
        infra::agent_id(clusterset, &cluster.parse().unwrap())
    };

    let from_own_ca = |domain: &str, id: &dyn Fn(&TrustDomain) -> SpiffeId| {
        let domain: TrustDomain = domain.parse().unwrap();
        Some(issued(
            &DomainCa::create(&domain, lifetime()).unwrap(),
            &id(&domain),
            lifetime(),
        ))
    };

    match caller {
        Caller::Anonymous => None,
        Caller::Agent => Some(federation.identity(&agent(ours, "east"))),
        Caller::OtherAgent => Some(federation.identity(&agent(ours, "west"))),
        Caller::Gateway => from_own_ca("east.lab", &infra::gateway_id),
        Caller::Workload => from_own_ca("east.lab", &|_| {
            "spiffe://east.lab/ns/demo/sa/echo".parse().unwrap()
        }),
        Caller::Admin => Some(federation.identity(&infra::admin_id(ours, "ana").unwrap())),
        Caller::Server => Some(federation.identity(&infra::server_id(ours, ServerId(2)))),
        Caller::OtherServer => Some(federation.identity(&infra::server_id(ours, ServerId(4)))),
        Caller::Viewer => {
            Some(federation.identity(&infra::user_id(ours, UserRole::Viewer, "vic").unwrap()))
        }
        Caller::Operator => {
            Some(federation.identity(&infra::user_id(ours, UserRole::Operator, "olga").unwrap()))
        }
        Caller::ForgedCa => from_own_ca("lab", &|domain| agent(domain, "east")),
        Caller::OtherClusterset => from_own_ca("prod", &|domain| agent(domain, "east")),
        Caller::Expired => {
            let ended =
                Lifetime::starting_at(SystemTime::now() - Duration::from_secs(30), Duration::ZERO);
            Some(issued(&federation.ca, &agent(ours, "east"), ended))
        }
    }
}

/// Calls a method with one empty message and returns the first response. All kinds of methods look
/// alike at this level.
async fn call(channel: Channel, method: &str) -> Result<(), Status> {
    let mut grpc = Grpc::new(channel);
    grpc.ready()
        .await
        .map_err(|error| Status::unavailable(error.to_string()))?;

    let path = PathAndQuery::try_from(format!("/{method}")).unwrap();
    let one = futures::stream::iter([()]);
    let mut answers = grpc
        .streaming(Request::new(one), path, ProstCodec::<(), ()>::default())
        .await?
        .into_inner();
    answers.message().await.map(|_| ())
}

pub(crate) fn reason(status: &Status) -> &str {
    status
        .metadata()
        .get("isthmus-reason")
        .map_or("", |value| value.to_str().unwrap())
}

/// Reads a counter from the metrics page.
async fn read_counter(page: &str, name: &str, reason: &str) -> u64 {
    let text = reqwest::get(page).await.unwrap().text().await.unwrap();
    let start = format!("{name}_total{{reason=\"{reason}\"}} ");
    text.lines()
        .find_map(|line| line.strip_prefix(&start))
        .map_or(0, |value| value.parse().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_method_accepts_only_its_allowed_callers() {
    let federation = Federation::start().await;
    let server = &federation.servers[0];
    let page = format!("http://{}/metrics", server.http);

    let raft = server
        .node
        .status()
        .members
        .into_iter()
        .find(|m| m.id == server.id)
        .unwrap()
        .member
        .raft;

    for caller in CALLERS {
        let identity = identity(&federation, caller);

        for (method, allowed, empty_result) in CALLS {
            let (address, port) = match allowed {
                Allowed::Servers | Allowed::AnyServers => (&raft, "raft"),
                _ => (&server.api, "api"),
            };
            let handshakes = format!("isthmus_{port}_tls_handshake_failures");
            let outcome = expected(*allowed, caller);

            let before = match outcome {
                Outcome::Accepted | Outcome::NotAMember => 0,
                Outcome::Refused(_, reason) => server.metrics.refusal_count(reason),
                Outcome::HandshakeFailed(reason) => read_counter(&page, &handshakes, reason).await,
            };

            let result = call(federation.channel_to(address, identity.clone()), method).await;
            let refusal = result
                .as_ref()
                .err()
                .map(|status| (status.code(), reason(status)));
            let case = format!("{caller:?} calls {method}: {result:?}");

            match outcome {
                Outcome::Accepted => assert_eq!(refusal, *empty_result, "{case}"),
                Outcome::NotAMember => {
                    assert_eq!(refusal, Some((Code::PermissionDenied, "")), "{case}")
                }
                Outcome::Refused(code, reason) => {
                    assert_eq!(refusal, Some((code, reason)), "{case}");
                    assert_eq!(server.metrics.refusal_count(reason), before + 1, "{case}");
                }
                Outcome::HandshakeFailed(reason) => {
                    // In TLS 1.3 the client finishes the handshake before it is refused, and sees
                    // the error in its first call.
                    let broken = [Code::Unavailable, Code::Cancelled, Code::Unknown];
                    assert!(
                        refusal.is_some_and(|(code, _)| broken.contains(&code)),
                        "{case}"
                    );

                    let more = async || read_counter(&page, &handshakes, reason).await > before;
                    eventually(LONG, more).await.unwrap();
                }
            }
        }
    }

    federation.stop().await;
}

#[test]
fn table_lists_every_method_of_the_protos() {
    let protos = Path::new(env!("CARGO_MANIFEST_DIR")).join("../api/proto");
    let mut compiler = protox::Compiler::new([&protos]).unwrap();
    compiler.include_imports(true);

    for file in [
        "federation/v1/federation.proto",
        "federation/v1/admin.proto",
        "raft/v1/raft.proto",
    ] {
        compiler.open_file(format!("isthmus/{file}")).unwrap();
    }

    let mut defined = BTreeSet::new();
    for file in compiler.file_descriptor_set().file {
        for service in &file.service {
            for method in &service.method {
                defined.insert(format!(
                    "{}.{}/{}",
                    file.package(),
                    service.name(),
                    method.name()
                ));
            }
        }
    }

    let listed: BTreeSet<String> = CALLS
        .iter()
        .map(|(method, ..)| (*method).to_owned())
        .collect();
    assert_eq!(listed, defined);
    assert_eq!(listed.len(), CALLS.len(), "a method is listed twice");
}
