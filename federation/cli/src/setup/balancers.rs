//! Chooses the type and the annotations of the Services for other clusters. A load balancer becomes
//! public only by an operator's choice.

use std::io::{IsTerminal, stderr, stdin};

use clap::ValueEnum;
use serde_json::{Map, Value, json};

use super::facts::Facts;
use super::helm::{Release, with_defaults};
use super::platforms::Platform;
use super::{GATEWAY, SERVER, problem};
use crate::failure::{Failure, Kind};
use crate::json::{decode_lossy, merged};
use crate::output::note;
use crate::values::{ServiceValues, Values};

/// Which networks reach a load balancer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Exposure {
    /// Only private networks. Where the CLI knows no internal load balancer, it uses node ports.
    Internal,
    /// The internet. Servers and gateways accept only mTLS, except for a join request with a token.
    Public,
}

/// The Service of the server or of the east-west gateways.
#[derive(Debug, Clone)]
pub(crate) struct Service<'a> {
    name: &'a str,
    facts: &'a Facts,
    platform: &'a Platform,
    /// Its values in the release and on the command line.
    own: ServiceValues,
    /// Whether its release exists.
    is_installed: bool,
}

impl<'a> Service<'a> {
    /// `name` is [`SERVER`] or that of the gateways. `given` are the values of the command line.
    pub(crate) fn new(
        name: &'a str,
        facts: &'a Facts,
        platform: &'a Platform,
        release: &Release,
        given: &Value,
    ) -> Result<Self, Failure> {
        let values = Values::decode(&merged([&release.values, given]))?;
        let own = if name == SERVER {
            values.server.service
        } else if values.exposes_gateways() {
            values.gateway.service
        } else {
            ServiceValues {
                r#type: "ClusterIP".to_owned(),
                ..ServiceValues::default()
            }
        };

        Ok(Self {
            name,
            facts,
            platform,
            own,
            is_installed: release.version.is_some(),
        })
    }

    /// Other annotations would replace an existing load balancer and its address.
    fn is_settled(&self) -> bool {
        let kind = self.own.r#type.as_str();
        let mut existing = self
            .facts
            .services
            .iter()
            .filter(|service| service.name() == self.name);

        let is_kept = |service: &crate::kubernetes::Service| match service.spec.r#type.as_str() {
            "LoadBalancer" => true,
            // The cluster had no inbound address. The chart's default would give it a public load
            // balancer.
            "ClusterIP" => false,
            _ => kind != "LoadBalancer",
        };
        !matches!(kind, "" | "LoadBalancer") || (self.is_installed && existing.any(is_kept))
    }

    /// Whether its values say who reaches its load balancer. Most annotations are about something
    /// else.
    fn has_exposure(&self) -> bool {
        let known = self.platform.load_balancer();
        let is_about_exposure = |(key, value): (&String, &Value)| match &known {
            Some(known) => [&known.internal, &known.public]
                .into_iter()
                .any(|values| annotations(values).contains_key(key)),
            None => ["internal", "intranet", "public"]
                .iter()
                .any(|word| format!("{key}{value}").to_lowercase().contains(word)),
        };

        let class = self.own.load_balancer_class.as_ref();
        let ranges = self.own.load_balancer_source_ranges.as_ref();
        self.own.annotations.iter().any(is_about_exposure)
            || class.is_some_and(|class| !class.is_empty())
            || ranges.is_some_and(|ranges| !ranges.is_empty())
    }

    /// Whether it has one of the annotations for an internal load balancer. The controller of the
    /// cluster may read another one.
    fn asks_for_internal(&self) -> bool {
        let known = self.platform.load_balancer().unwrap_or_default();
        let internal = annotations(&known.internal);
        self.own
            .annotations
            .iter()
            .any(|(key, value)| internal.get(key) == Some(value))
    }

    /// The first load balancer of a cluster shows only in the operator's settings.
    fn has_balancers(&self) -> bool {
        let annotations = json!(self.own.annotations).to_string();
        self.facts.has_load_balancers
            || self.own.r#type == "LoadBalancer"
            || self.own.load_balancer_class.is_some()
            || self.own.load_balancer_source_ranges.is_some()
            || annotations.to_lowercase().contains("balancer")
    }

    /// Whether its values ask for a load balancer that the CLI cannot make internal.
    fn has_unknown_balancer(&self) -> bool {
        self.platform.load_balancer().is_none() && self.own.r#type == "LoadBalancer"
    }

    fn is_configured(&self) -> bool {
        self.has_exposure() || self.has_unknown_balancer()
    }

    /// Whether it could get a public load balancer, and its values do not say what it should get.
    fn needs_choice(&self) -> bool {
        let may_be_public = self.platform.load_balancer().is_some()
            || (self.has_balancers() && !self.facts.has_only_private_balancers);
        may_be_public && !self.is_settled() && !self.is_configured()
    }

    fn cannot_be_internal(&self) -> bool {
        self.has_unknown_balancer()
            && !(self.is_settled() || self.has_exposure() || self.facts.has_only_private_balancers)
    }

    /// The values below its own. The `answer` to a question does not apply to a Service whose
    /// values choose.
    pub(crate) fn values(&self, chosen: Option<Exposure>, answer: Exposure) -> Value {
        if self.is_settled() {
            return json!({});
        }

        let own = if self.asks_for_internal() {
            Some(Exposure::Internal)
        } else {
            None
        };

        let exposure = own
            .or(chosen)
            .or_else(|| (!self.is_configured()).then_some(answer));
        let balancer = json!({"type": "LoadBalancer"});

        if let Some(known) = self.platform.load_balancer() {
            let by_exposure = match exposure {
                Some(Exposure::Internal) => &known.internal,
                Some(Exposure::Public) => &known.public,
                None => &Value::Null,
            };
            return merged([&balancer, &known.service, by_exposure]);
        }

        let is_balanced = match exposure {
            Some(Exposure::Internal) => self.facts.has_only_private_balancers,
            Some(Exposure::Public) => true,
            None => self.has_balancers(),
        };

        if is_balanced {
            balancer
        } else {
            json!({"type": "NodePort"})
        }
    }
}

/// The annotations in the values that the table of platforms has for a Service.
fn annotations(service: &Value) -> Map<String, Value> {
    decode_lossy::<ServiceValues>(service).annotations
}

/// The exposure of the `services` whose values do not choose: `--load-balancer`, or the answer to a
/// question.
pub(crate) fn choose(
    services: &[Service<'_>],
    chosen: Option<Exposure>,
    context: &str,
) -> Result<Exposure, Failure> {
    match (
        chosen,
        services.iter().find(|service| service.cannot_be_internal()),
    ) {
        (Some(Exposure::Internal), Some(Service { name, .. })) => Err(problem(
            format!(
                "{name} has the type LoadBalancer, and no setting is known that makes it internal in {context}"
            ),
            "add your provider's annotation to the values of the Service, or remove the type to use node ports",
        )),
        (Some(chosen), _) => Ok(chosen),
        (None, _) if services.iter().any(Service::needs_choice) => ask(context),
        (None, _) => Ok(Exposure::Internal),
    }
}

/// The values for the Services that an upgrade of the `release` creates, or turns into load
/// balancers.
pub(crate) fn of_upgrade(
    facts: &Facts,
    platform: &Platform,
    release: &Release,
    given: &Value,
    chosen: Option<Exposure>,
    context: &str,
) -> Result<Value, Failure> {
    let all = with_defaults(&merged([&release.values, given]))?;
    let mut keys = Vec::new();
    let mut services = Vec::new();
    for (key, name, is_enabled) in [
        ("server", SERVER, all.server.enabled),
        ("gateway", GATEWAY, all.gateway.enabled),
    ] {
        let service = Service::new(name, facts, platform, release, given)?;
        if is_enabled && !service.is_settled() {
            keys.push(key);
            services.push(service);
        }
    }

    let answer = choose(&services, chosen, context)?;
    let values = services
        .iter()
        .map(|service| json!({"service": service.values(chosen, answer)}));
    Ok(Value::Object(
        keys.into_iter().map(str::to_owned).zip(values).collect(),
    ))
}

/// Asks on a terminal. A script gets the choice that exposes nothing.
fn ask(context: &str) -> Result<Exposure, Failure> {
    if !stdin().is_terminal() || !stderr().is_terminal() {
        note(format_args!(
            "warning: only private networks will reach Isthmus in {context}\n\
             hint: choose with --load-balancer internal or --load-balancer public; the address of a server cannot change later"
        ));
        return Ok(Exposure::Internal);
    }

    note(format_args!(
        "Do the other clusters reach {context} through a private network, or over the internet?\n\
         Type internal or public (--load-balancer):"
    ));

    let mut answer = String::new();
    stdin().read_line(&mut answer).map_err(Failure::from_io)?;
    Exposure::from_str(answer.trim(), true).map_err(|error| {
        Failure::new(Kind::Usage, error)
            .hint("use --load-balancer internal or --load-balancer public")
    })
}

#[cfg(test)]
mod tests;
