//! Only an operator gives a cluster another trust domain than its default.

use federation_api::federation::federation_client::FederationClient;
use federation_api::federation::publish_response::Message as Response;

use super::*;

fn hello_as(cluster: &str, domain: &str) -> Request {
    Request::Hello(wire::Registration {
        trust_domain: domain.to_owned(),
        ..hello(cluster, '1')
    })
}

fn bundle(domain: &str) -> Request {
    let trust_domain = domain.to_owned();
    let authorities = vec![vec![1, 2, 3]];
    Request::Bundle(wire::Bundle {
        trust_domain,
        authorities,
        sequence: 1,
        ..Default::default()
    })
}

fn assignment(cluster: &str, domain: &str) -> wire::AssignTrustDomainRequest {
    wire::AssignTrustDomainRequest {
        cluster: cluster.to_owned(),
        trust_domain: domain.to_owned(),
    }
}

/// The trust domains whose CAs the other clusters trust. An alias for any other one admits no
/// certificate.
fn trusted(federation: &Federation, server: usize) -> Vec<String> {
    let node = &federation.servers[server].node;
    node.read(|state, _| {
        state
            .bundles()
            .map(|bundle| bundle.trust_domain.to_string())
            .collect()
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_changes_its_trust_domain_only_after_an_assignment() {
    let federation = Federation::start().await;
    let server = federation.leader().await;
    let mut admin = federation.admin(server);
    let mut west = Publisher::open(federation.agent(server, "west"))
        .await
        .unwrap();
    assert_eq!(
        west.refused(hello_as("west", "corp.example")).await,
        "trust_domain_not_assigned"
    );
    west.commit(hello_as("west", "west.lab")).await;
    west.commit(bundle("west.lab")).await;
    for (domain, expected) in [
        ("x.west.lab", "trust_domain_not_assigned"),
        ("cluster.local", "trust_domain_not_assigned"),
        ("other.lab", "not_owner"),
        ("corp.example", "trust_domain_not_assigned"),
    ] {
        assert_eq!(
            west.refused(hello_as("west", domain)).await,
            expected,
            "{domain}"
        );
        assert_eq!(west.refused(bundle(domain)).await, "not_owner", "{domain}");
    }
    assert_eq!(trusted(&federation, server), ["west.lab"]);
    let Response::Refused(refused) = west
        .request(hello_as("west", "corp.example"))
        .await
        .unwrap()
    else {
        panic!("the registration was accepted");
    };
    assert!(
        refused
            .message
            .ends_with("isthmus trust assign west corp.example"),
        "{refused:?}"
    );
    let status = admin
        .status(wire::StatusRequest {})
        .await
        .unwrap()
        .into_inner();
    assert_eq!(
        status.refused_trust_domains[0].trust_domain(),
        "corp.example"
    );
    assert_eq!(status.refused_agents, []);

    for (cluster, domain, expected) in [
        ("west", "other.lab", "not_owner"),
        ("west", "", "bad_trust_domain"),
    ] {
        let refusal = admin
            .assign_trust_domain(assignment(cluster, domain))
            .await
            .unwrap_err();
        assert_eq!(reason(&refusal), expected);
    }
    admin
        .assign_trust_domain(assignment("west", "corp.example"))
        .await
        .unwrap();
    let status = admin
        .status(wire::StatusRequest {})
        .await
        .unwrap()
        .into_inner();
    assert_eq!(status.refused_trust_domains, []);
    west.commit(hello_as("west", "corp.example")).await;
    west.commit(bundle("corp.example")).await;
    eventually(LONG, async || {
        trusted(&federation, server) == ["corp.example"]
    })
    .await
    .unwrap();
    assert_eq!(
        west.refused(hello_as("west", "west.lab")).await,
        "trust_domain_not_assigned"
    );
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn token_gives_its_trust_domain_to_one_membership() {
    let federation = Federation::start().await;
    let server = federation.follower().await;
    let mut admin = federation.admin(server);
    let join = async |domain: &str| {
        let cluster = "west".to_owned();
        let trust_domain = domain.to_owned();
        let request = wire::CreateTokenRequest {
            cluster,
            trust_domain,
            ..Default::default()
        };

        let token = federation
            .admin(server)
            .create_token(request)
            .await
            .unwrap()
            .into_inner()
            .token;

        let key = PrivateKey::generate().unwrap();
        let request = join_request(&token.parse().unwrap(), "west", &key);

        let answer = federation
            .anonymous(server)
            .join(request)
            .await
            .unwrap()
            .into_inner();

        let channel = federation.channel(
            server,
            Some(SharedIdentity::new(identity_from(&answer, &key))),
        );

        let open = async || {
            Publisher::open(FederationClient::new(channel.clone()))
                .await
                .ok()
        };
        eventually(LONG, open).await.unwrap()
    };
    let mut west = join("corp.example").await;
    let tokens = admin
        .list_tokens(wire::ListTokensRequest {})
        .await
        .unwrap()
        .into_inner()
        .tokens;
    assert_eq!(tokens[0].trust_domain, "corp.example");
    let mut east = Publisher::open(federation.agent(server, "east"))
        .await
        .unwrap();
    assert_eq!(
        east.refused(hello_as("east", "corp.example")).await,
        "trust_domain_not_assigned"
    );
    west.commit(hello_as("west", "corp.example")).await;

    admin
        .remove_cluster(wire::RemoveClusterRequest {
            cluster: "west".to_owned(),
        })
        .await
        .unwrap();
    let mut west = join("").await;
    assert_eq!(
        west.refused(hello_as("west", "corp.example")).await,
        "trust_domain_not_assigned"
    );
    west.commit(hello_as("west", "west.lab")).await;
    federation.stop().await;
}
