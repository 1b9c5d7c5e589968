//! Three-valued logic, and the rules that remain when some conditions are known.

use super::{AuthorizationRule, Condition, MatchEffect};

/// The value of a condition or a selector.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Truth {
    True,
    False,
    /// It depends on what is not known here, such as a token or the labels of a new pod.
    Unknown,
}

impl From<bool> for Truth {
    fn from(value: bool) -> Self {
        if value { Self::True } else { Self::False }
    }
}

impl Truth {
    /// The value for a condition that a proxy cannot evaluate, in a rule with this effect. It
    /// never lets a client in.
    pub fn fail_closed(effect: MatchEffect) -> Self {
        match effect {
            MatchEffect::Grants => Self::False,
            MatchEffect::Restricts => Self::True,
        }
    }

    /// The result of `test`, if its input is known.
    pub fn of_known<T>(input: Option<T>, test: impl FnOnce(T) -> bool) -> Self {
        input.map_or(Self::Unknown, |input| test(input).into())
    }

    #[must_use]
    pub fn negate_if(self, is_negated: bool) -> Self {
        match self {
            Self::True if is_negated => Self::False,
            Self::False if is_negated => Self::True,
            _ => self,
        }
    }
}

impl AuthorizationRule {
    /// The rule without the conditions whose `value` is known. `None` if it then matches nothing;
    /// an empty rule matches everything.
    pub fn simplify(&self, mut value: impl FnMut(&Condition) -> Truth) -> Option<Self> {
        let when = simplify_all(&self.when, &mut value)?;
        let to = simplify_any(&self.to, &mut value)?;
        let from = simplify_any(&self.from, &mut value)?;
        Some(Self { from, to, when })
    }
}

/// The unknown ones of conditions that must all be true. `None` if one is false.
fn simplify_all(
    conditions: &[Condition],
    value: &mut impl FnMut(&Condition) -> Truth,
) -> Option<Vec<Condition>> {
    let mut unknown = Vec::new();
    for condition in conditions {
        match value(condition) {
            Truth::True => {}
            Truth::False => return None,
            Truth::Unknown => unknown.push(condition.clone()),
        }
    }

    Some(unknown)
}

/// The entries of `from` or `to` that can still match. `None` if no entry can: an empty list would
/// mean the opposite, because a rule without `from` matches all clients.
fn simplify_any(
    entries: &[Vec<Condition>],
    value: &mut impl FnMut(&Condition) -> Truth,
) -> Option<Vec<Vec<Condition>>> {
    let possible = entries.iter().filter_map(|it| simplify_all(it, value));
    let possible = Vec::from_iter(possible);

    let always_matches = entries.is_empty() || possible.iter().any(Vec::is_empty);
    if always_matches {
        Some(Vec::new())
    } else if possible.is_empty() {
        None
    } else {
        Some(possible)
    }
}
