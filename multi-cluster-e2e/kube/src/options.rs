//! Options of an API server.

/// The cluster administrator of every API server.
pub const ADMIN: &str = "admin";

/// How to start an API server. By default it has no controllers, no audit log, and only the user
/// [`ADMIN`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Options {
    /// Also run kube-controller-manager, with the controllers that delete namespaces and owned
    /// objects, create EndpointSlices, and create service accounts.
    pub controller_manager: bool,
    /// Write an audit log for [`crate::ApiServer::audit`].
    pub audit: bool,
    /// Users in addition to [`ADMIN`]. They have only the permissions that RBAC grants them.
    pub users: Vec<User>,
}

impl Options {
    /// With controllers and an audit log: like a cluster without nodes and pods.
    pub fn cluster() -> Self {
        Self {
            controller_manager: true,
            audit: true,
            users: Vec::new(),
        }
    }

    /// Adds a user without groups.
    #[must_use]
    pub fn with_user(mut self, name: &str) -> Self {
        self.users.push(User {
            name: name.to_owned(),
            groups: Vec::new(),
        });
        self
    }
}

/// A user with a static token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct User {
    /// The user name, from which the token is derived.
    pub name: String,
    /// The groups, such as `system:masters`.
    pub groups: Vec<String>,
}

impl User {
    /// The static token of a user. It needs no secret, because the API server listens only on
    /// loopback during a test.
    pub(crate) fn token(name: &str) -> String {
        format!("{name}-token")
    }

    /// One line of the `--token-auth-file`.
    pub(crate) fn csv(&self) -> String {
        let groups = self.groups.join(",");
        format!(
            "{},{},{},\"{groups}\"\n",
            Self::token(&self.name),
            self.name,
            self.name
        )
    }
}
