//! Describes rules in one line each, and why they do not match a request.

mod access;
mod action;
mod condition;
#[cfg(test)]
mod tests;

use crate::{Client, Clients, PortRoute, PortRoutes, Request};

impl PortRoutes {
    /// All rules, each with the reason why it does not match a request, as a phrase that follows
    /// its name. The first one without a reason is the one that [`Self::select`] returns.
    pub fn evaluate<'a>(
        &'a self,
        client: Client<'a>,
        request: &'a Request,
    ) -> impl Iterator<Item = (&'a PortRoute, Option<String>)> {
        let applies = self.applicable(client);
        self.0.iter().map(move |route| {
            let is_replaced = || "is replaced by the rules of the client's namespace".to_owned();
            let reason = unmet_condition(route, client, request);
            (
                route,
                reason.or_else(|| (!applies(route)).then(is_replaced)),
            )
        })
    }
}

fn unmet_condition(route: &PortRoute, client: Client<'_>, request: &Request) -> Option<String> {
    if let Clients::In(namespaces) = &route.clients
        && client.namespace.is_none_or(|own| !namespaces.contains(own))
    {
        return Some(format!("is only for {}", route.clients));
    }

    let mut conditions = condition::split(&route.matching).into_iter();
    let unmet =
        conditions.find(|(_, condition)| !condition.selects(client) || !condition.matches(request));
    unmet.map(|(description, _)| format!("requires: {description}"))
}

/// A text from a resource, in quotes if it would be unclear where it ends.
fn quoted(text: &str) -> String {
    let is_clear = !text.is_empty()
        && !text.contains(|c: char| c.is_whitespace() || c.is_control() || c == '"');
    if is_clear {
        text.to_owned()
    } else {
        format!("{text:?}")
    }
}
