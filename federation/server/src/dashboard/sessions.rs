//! Sign-in links and sessions of the dashboard.
//!
//! An operator's certificate creates a link; the link opens one session. Both are random, expire
//! soon and are limited in number. Only their hashes are stored.

use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use sha2::{Digest, Sha256};
use tokio::time::Instant;

use crate::authz::Caller;

/// Lifetime of an unused link.
pub(crate) const LINK_LIFETIME: Duration = Duration::from_secs(5 * 60);
pub(super) const SESSION_LIFETIME: Duration = Duration::from_secs(8 * 3_600);
/// Maximum number of links and of sessions. A new one replaces the oldest.
const MAX_SECRETS: usize = 64;

/// The links and sessions of one server. `C` is the authenticated operator.
#[derive(Debug)]
pub struct Sessions<C = Caller> {
    links: Mutex<SecretStore<C>>,
    sessions: Mutex<SecretStore<C>>,
}

/// A new secret for its owner. Its text is stored nowhere else.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// The text of the secret.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

#[derive(Debug)]
struct SecretStore<C>(Vec<StoredSecret<C>>);

#[derive(Debug)]
struct StoredSecret<C> {
    hash: [u8; 32],
    until: Instant,
    owner: C,
}

impl<C> Default for Sessions<C> {
    fn default() -> Self {
        let none = || Mutex::new(SecretStore(Vec::new()));
        Self {
            links: none(),
            sessions: none(),
        }
    }
}

impl<C: Clone> Sessions<C> {
    /// Creates a link for an authenticated operator.
    pub fn create_link(&self, owner: C, now: Instant) -> Secret {
        lock(&self.links).add(owner, now, LINK_LIFETIME)
    }

    /// Exchanges a link for a session. The link is then invalid.
    pub(super) fn sign_in(&self, link: &str, now: Instant) -> Option<Secret> {
        let owner = lock(&self.links).take(link, now)?;
        Some(lock(&self.sessions).add(owner, now, SESSION_LIFETIME))
    }

    /// The operator of a valid session.
    pub(super) fn owner(&self, session: &str, now: Instant) -> Option<C> {
        let hash = hash(session);
        let sessions = lock(&self.sessions);
        let found = sessions
            .0
            .iter()
            .find(|secret| secret.hash == hash && secret.until > now);
        found.map(|secret| secret.owner.clone())
    }

    /// Ends a session.
    pub(super) fn sign_out(&self, session: &str, now: Instant) {
        lock(&self.sessions).take(session, now);
    }
}

fn lock<C>(secrets: &Mutex<SecretStore<C>>) -> MutexGuard<'_, SecretStore<C>> {
    secrets.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Hashed before comparison, so that the timing reveals nothing about stored secrets.
fn hash(secret: &str) -> [u8; 32] {
    Sha256::digest(secret).into()
}

impl<C> SecretStore<C> {
    fn add(&mut self, owner: C, now: Instant, lifetime: Duration) -> Secret {
        self.0.retain(|secret| secret.until > now);
        if self.0.len() >= MAX_SECRETS {
            self.0.remove(0);
        }

        let high: u128 = rand::random();
        let low: u128 = rand::random();
        let text = format!("{high:032x}{low:032x}");

        self.0.push(StoredSecret {
            hash: hash(&text),
            until: now + lifetime,
            owner,
        });
        Secret(text)
    }

    fn take(&mut self, secret: &str, now: Instant) -> Option<C> {
        let hash = hash(secret);
        let position = self.0.iter().position(|secret| secret.hash == hash)?;
        Some(self.0.remove(position))
            .filter(|secret| secret.until > now)
            .map(|secret| secret.owner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_works_once_before_it_expires() {
        let sessions = Sessions::<&str>::default();
        let now = Instant::now();
        let link = sessions.create_link("ana", now);
        let session = sessions.sign_in(link.text(), now).unwrap();
        assert_eq!(sessions.sign_in(link.text(), now), None, "used twice");
        assert_eq!(sessions.owner(session.text(), now), Some("ana"));

        assert_eq!(
            sessions.owner(link.text(), now),
            None,
            "a link is no session"
        );

        let expired = sessions.create_link("ben", now);
        assert_eq!(sessions.sign_in(expired.text(), now + LINK_LIFETIME), None);
        assert_eq!(sessions.sign_in("", now), None);
        assert!(!format!("{sessions:?} {link:?}").contains(link.text()));
    }

    #[test]
    fn session_ends_by_timeout_sign_out_or_replacement() {
        let sessions = Sessions::<usize>::default();
        let now = Instant::now();
        let sign_in = |operator| {
            sessions
                .sign_in(sessions.create_link(operator, now).text(), now)
                .unwrap()
        };

        let first = sign_in(0);
        let second = sign_in(1);
        assert_eq!(sessions.owner(second.text(), now + SESSION_LIFETIME), None);

        for operator in 2..=MAX_SECRETS {
            sign_in(operator);
        }

        assert_eq!(
            (
                sessions.owner(first.text(), now),
                sessions.owner(second.text(), now)
            ),
            (None, Some(1))
        );

        sessions.sign_out(second.text(), now);
        assert_eq!(sessions.owner(second.text(), now), None);
    }
}
