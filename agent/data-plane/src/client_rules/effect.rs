//! The direction in which a doubt is resolved.

/// What it means for a client if a rule or a value matches.
///
/// Much of what a policy names is uncertain: a wildcard can include other trust domains, an
/// east-west gateway hides its client, and an application can decode a path in several ways. A
/// doubt never gives access. So the same text has a narrow meaning where it [grants](Self::Grants),
/// and a wide meaning where it [restricts](Self::Restricts).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MatchEffect {
    /// A match can let the client in. In doubt, there is no match.
    Grants,
    /// A match can deny the client, or causes a further check. In doubt, there is a match.
    Restricts,
}

impl MatchEffect {
    /// The effect of the values of a condition, in a rule with this effect.
    ///
    /// A negation reverses the effect. In an `ALLOW` rule, the values of `notNamespaces` keep
    /// clients out. In a `DENY` rule, they exempt clients from the denial.
    #[must_use]
    pub fn of_values(self, is_negated: bool) -> Self {
        match self {
            _ if !is_negated => self,
            Self::Grants => Self::Restricts,
            Self::Restricts => Self::Grants,
        }
    }

    pub fn grants(self) -> bool {
        self == Self::Grants
    }
}
