use super::*;
use crate::audit::Operator;
use crate::command::ASSIGNED_DOMAINS_COMMAND_SET;
use crate::token::KeyHash;

const HASH: TokenHash = TokenHash([7; 32]);

fn assign(name: &str, to: &str, token: Option<TokenHash>) -> Command {
    let by = Operator::from_certificate("ann");
    Command::AssignTrustDomain {
        cluster: cluster(name),
        trust_domain: domain(to),
        token,
        by,
    }
}

fn register_as(name: &str, trust_domain: &str) -> Command {
    Command::RegisterCluster(Registration {
        trust_domain: domain(trust_domain),
        ..registration(name, 1)
    })
}

fn allowed(machine: &Machine, name: &str) -> Vec<&'static str> {
    let is_allowed = |text: &&str| {
        machine
            .state
            .allows_trust_domain(&cluster(name), &domain("lab"), &domain(text))
    };

    ["west.lab", "x.west.lab", "corp.example", "new.example"]
        .into_iter()
        .filter(is_allowed)
        .collect()
}

#[test]
fn token_assigns_its_trust_domain_once() {
    let mut machine = Machine::default();
    let redeem = || Command::RedeemToken {
        hash: HASH,
        cluster: cluster("west"),
        key: KeyHash([1; 32]),
    };

    let expires = UnixMillis(1_000);
    machine.accept(Command::CreateToken {
        hash: HASH,
        cluster: cluster("west"),
        expires,
        by: None,
    });

    machine.accept(assign("west", "corp.example", Some(HASH)));
    assert_eq!(allowed(&machine, "west"), ["west.lab"]);

    machine.accept(redeem());
    assert_eq!(allowed(&machine, "west"), ["corp.example"]);

    machine.accept(assign("west", "new.example", None));
    machine.accept(redeem());
    assert_eq!(allowed(&machine, "west"), ["new.example"]);

    machine.accept(assign("east", "new.example", None));
    assert_eq!(
        allowed(&machine, "west"),
        ["west.lab"],
        "the last assignment of a trust domain applies"
    );
}

#[test]
fn cluster_of_an_earlier_release_keeps_its_trust_domain_until_an_operator_acts() {
    let mut machine = Machine::with_clusters(&["west"]);
    machine.accept(register_as("west", "corp.example"));
    machine.accept(Command::RaiseCommandSet {
        to: ASSIGNED_DOMAINS_COMMAND_SET,
    });
    assert_eq!(allowed(&machine, "west"), ["corp.example"]);
    machine.accept(register_as("west", "corp.example"));
    assert_eq!(
        machine.reject(register_as("west", "west.lab")).reason(),
        "not_owner"
    );
    assert_eq!(
        machine
            .reject(assign("east", "corp.example", None))
            .reason(),
        "trust_domain_taken"
    );

    machine.accept(assign("west", "new.example", None));
    assert_eq!(allowed(&machine, "west"), ["corp.example", "new.example"]);
    machine.accept(register_as("west", "new.example"));
    assert_eq!(
        machine.reject(register_as("west", "corp.example")).reason(),
        "not_owner"
    );
    machine.accept(Command::RemoveCluster {
        cluster: cluster("west"),
        by: Operator::from_certificate("ann"),
    });
    assert_eq!(allowed(&machine, "west"), ["west.lab"]);
}
