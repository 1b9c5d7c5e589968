use super::*;
use crate::token::KeyHash;

const HASH: TokenHash = TokenHash([7; 32]);
const KEY: KeyHash = KeyHash([1; 32]);
const OTHER_KEY: KeyHash = KeyHash([2; 32]);

fn create(hash: TokenHash, expires: u64) -> Command {
    Command::CreateToken {
        hash,
        cluster: cluster("east"),
        expires: UnixMillis(expires),
        by: None,
    }
}

fn redeem(name: &str, key: KeyHash) -> Command {
    Command::RedeemToken {
        hash: HASH,
        cluster: cluster(name),
        key,
    }
}

#[test]
fn token_can_be_redeemed_again_only_with_the_same_key() {
    let mut machine = Machine::default();
    assert_eq!(machine.accept(create(HASH, 1_000)), []);
    assert_eq!(machine.accept(redeem("east", KEY)), []);

    machine.accept(redeem("east", KEY));
    assert_eq!(
        machine.reject(redeem("east", OTHER_KEY)),
        Rejection::TokenUsed
    );
    assert_eq!(machine.state.token(&HASH).unwrap().used_by, Some(KEY));
}

#[test]
fn token_is_valid_only_for_its_cluster() {
    let mut machine = Machine::default();
    machine.accept(create(HASH, 1_000));

    let rejection = machine.reject(redeem("west", KEY));
    assert_eq!(
        rejection,
        Rejection::TokenForOtherCluster {
            cluster: cluster("east")
        }
    );

    machine.accept(redeem("east", KEY));
}

#[test]
fn token_expires_for_the_key_that_redeemed_it() {
    let mut machine = Machine::default();
    machine.accept(create(HASH, 1_000));
    machine.now = 999;
    machine.accept(redeem("east", KEY));
    machine.now = 1_000;

    assert_eq!(
        machine.reject(redeem("east", KEY)),
        Rejection::TokenExpired {
            at: UnixMillis(1_000)
        }
    );
}

#[test]
fn unknown_token_is_rejected() {
    assert_eq!(
        Machine::default().reject(redeem("east", KEY)),
        Rejection::UnknownToken
    );
}

#[test]
fn repeated_creation_does_not_reset_a_token() {
    let mut machine = Machine::default();
    machine.accept(create(HASH, 1_000));
    machine.accept(redeem("east", KEY));
    machine.accept(create(HASH, 1_000));
    assert_eq!(
        machine.reject(redeem("east", OTHER_KEY)),
        Rejection::TokenUsed
    );
}

#[test]
fn expired_tokens_are_removed_with_the_next_creation() {
    let mut machine = Machine::default();
    machine.accept(create(HASH, 1_000));
    machine.now = 1_000;
    let next = TokenHash([8; 32]);
    machine.accept(create(next, 2_000));
    let left: Vec<_> = machine.state.tokens().map(|token| token.hash).collect();
    assert_eq!(left, [next]);
}

#[test]
fn restore_and_rollback_drop_all_tokens() {
    let mut machine = Machine::with_clusters(&["west"]);
    machine.accept(Command::RaiseCommandSet {
        to: crate::command::CLAIMS_COMMAND_SET,
    });
    machine.accept(create(HASH, 1_000));

    let backup = crate::Backup::of(
        machine.state.clone(),
        domain("lab"),
        UnixMillis(0),
        String::new(),
    );
    assert_eq!(backup.into_restored().tokens().count(), 0);

    let from = machine.state.incarnation();
    machine.accept(Command::RecordRollback {
        cluster: cluster("west"),
        from,
        seen: from,
    });
    assert_eq!(machine.reject(redeem("east", KEY)), Rejection::UnknownToken);
}
