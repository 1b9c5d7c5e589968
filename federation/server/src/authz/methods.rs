//! The role that each method of the Admin service needs. The dashboard uses the same table.

use federation_model::UserRole::{self, Admin, Operator, Viewer};

/// A test compares the methods with `admin.proto`, and the table with the guide.
pub const METHODS: &[(&str, UserRole)] = &[
    ("Status", Viewer),
    ("Members", Viewer),
    ("Catalog", Viewer),
    ("Traffic", Viewer),
    ("Demand", Viewer),
    ("Graph", Viewer),
    ("Links", Viewer),
    ("Incidents", Viewer),
    ("Transfers", Viewer),
    ("Drains", Viewer),
    ("Rotations", Viewer),
    ("Relationships", Viewer),
    ("Audit", Viewer),
    ("OpenDashboard", Viewer),
    ("Drain", Operator),
    ("StartDrain", Operator),
    ("AddMember", Admin),
    ("PromoteMember", Admin),
    ("RemoveMember", Admin),
    ("TransferLeadership", Admin),
    ("CreateToken", Admin),
    ("ListTokens", Admin),
    ("RevokeToken", Admin),
    ("AssignTrustDomain", Admin),
    ("Rotate", Admin),
    ("AbortRotation", Admin),
    ("Revoke", Admin),
    ("Federate", Admin),
    ("EndRelationship", Admin),
    ("GrantHost", Admin),
    ("GrantCluster", Admin),
    ("RemoveCluster", Admin),
    ("Backup", Admin),
];

/// A method with the lowest role that may call it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Method {
    pub name: &'static str,
    pub role: UserRole,
}

impl Method {
    /// A method that the table lacks is for administrators.
    pub fn find(name: &str) -> Self {
        let found = METHODS.iter().find(|(known, _)| *known == name);
        let (name, role) = found.copied().unwrap_or(("unknown method", Admin));

        Self { name, role }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_method_has_one_role() {
        let service = include_str!("../../../api/proto/isthmus/federation/v1/admin.proto");
        let declared: BTreeSet<&str> = service
            .lines()
            .filter_map(|line| Some(line.trim().strip_prefix("rpc ")?.split_once('(')?.0))
            .collect();

        let listed: BTreeSet<&str> = METHODS.iter().map(|(name, _)| *name).collect();
        assert_eq!(listed, declared);
        assert_eq!(METHODS.len(), declared.len());
    }

    #[test]
    fn guide_lists_each_method_with_its_role() {
        let guide = include_str!("../../../../docs/tasks/access.md");

        for (name, role) in METHODS {
            let row = guide
                .lines()
                .find(|line| line.starts_with(&format!("| `{role}` |")));
            assert!(row.unwrap().contains(&format!("`{name}`")), "{name}");
        }
    }
}
