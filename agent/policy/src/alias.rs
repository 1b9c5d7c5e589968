//! The HTTP routes of an ExternalName Service. Its clients connect to its target, so only the host
//! of a request tells them apart.

use federation_model::ServiceId;

use crate::{
    Action, Client, ClusterDomain, HeaderChanges, HttpMatch, Pattern, PortRoute, PortRoutes, Text,
    ValueMatch,
};

/// The routes of an ExternalName Service for one port of its target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AliasRoutes {
    /// The ExternalName Service.
    pub service: ServiceId,
    pub cluster_domain: ClusterDomain,
    pub rules: PortRoutes,
}

impl AliasRoutes {
    /// The rules of a client, for the requests that name the Service. The last one responds to the
    /// rest of them with status 404.
    pub fn for_client(&self, client: Client<'_>) -> Vec<PortRoute> {
        let applies = self.rules.applicable(client);
        let mut rules: Vec<PortRoute> = self
            .rules
            .0
            .iter()
            .filter(|rule| applies(rule))
            .cloned()
            .collect();

        let not_found = rules.last().map(|last| PortRoute {
            matching: HttpMatch::default(),
            action: Action::Respond {
                status: 404,
                body: String::new(),
                headers: HeaderChanges::default(),
            }
            .into(),
            ..last.clone()
        });

        rules.extend(not_found);
        let names = ValueMatch::Is(Text::Regex(self.names(client)));

        for rule in &mut rules {
            rule.matching
                .headers
                .push((":authority".to_owned(), names.clone()));
        }

        rules
    }

    /// In other namespaces, the short name means another Service.
    fn names(&self, client: Client<'_>) -> Pattern {
        let ServiceId { namespace, name } = &self.service;
        let optional = if client.namespace == Some(namespace) {
            "?"
        } else {
            ""
        };

        let domain = self.cluster_domain.as_str().replace('.', r"\.");
        Pattern::trusted(format!(
            r"(?i){name}(\.{namespace}(\.svc(\.{domain})?)?){optional}(:[0-9]+)?"
        ))
    }
}
