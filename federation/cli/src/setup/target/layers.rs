//! Merges the chart values of a new cluster from their sources.

use serde_json::{Value, json};

use crate::failure::Failure;
use crate::json::{merged, only};
use crate::setup::balancers::{self, Exposure, Service};
use crate::setup::facts::Facts;
use crate::setup::helm::{Release, with_defaults};
use crate::setup::platforms::{Platform, applicable};
use crate::setup::{GATEWAY, SERVER};
use crate::values::Values;

/// The sources of the values.
pub(super) struct Layers<'a> {
    pub(super) facts: &'a Facts,
    pub(super) platform: &'a Platform,
    /// The values that each cluster inherits from the first one.
    pub(super) inherited: &'a Value,
    pub(super) agent: &'a Release,
    pub(super) server: &'a Release,
    /// The values of the command line.
    pub(super) given: &'a Value,
    /// `--load-balancer`.
    pub(super) exposure: Option<Exposure>,
}

/// The values of the two releases, without the defaults of the chart.
#[derive(Debug)]
pub(super) struct ReleaseValues {
    pub(super) agent: Value,
    pub(super) server: Value,
}

impl Layers<'_> {
    /// Asks the operator if a load balancer could become public.
    pub(super) fn resolve(
        &self,
        with_server: bool,
        context: &str,
    ) -> Result<ReleaseValues, Failure> {
        let mut services = Vec::new();
        if with_server {
            services.push(self.service(SERVER, self.server)?);
        }
        if self.merge(Exposure::Internal)?.decode()?.gateway.enabled {
            services.push(self.service(GATEWAY, self.agent)?);
        }

        self.merge(balancers::choose(&services, self.exposure, context)?)
    }

    fn service(&self, name: &'static str, release: &Release) -> Result<Service<'_>, Failure> {
        Service::new(name, self.facts, self.platform, release, self.given)
    }

    /// `answer` applies to the Services whose values do not choose an exposure.
    fn merge(&self, answer: Exposure) -> Result<ReleaseValues, Failure> {
        let server = self
            .service(SERVER, self.server)?
            .values(self.exposure, answer);
        let gateway = self
            .service(GATEWAY, self.agent)?
            .values(self.exposure, answer);
        let services = json!({"server": {"service": server}, "gateway": {"service": gateway}});

        Ok(ReleaseValues {
            agent: self.merge_release(self.agent, &services)?,
            server: self.merge_release(self.server, &services)?,
        })
    }

    fn merge_release(&self, release: &Release, services: &Value) -> Result<Value, Failure> {
        let suggested = merged([&self.facts.values(), &self.platform.values()]);
        Ok(merged([
            &applicable(&suggested, release)?,
            services,
            self.inherited,
            &release.values,
            self.given,
        ]))
    }
}

impl ReleaseValues {
    /// All values of both releases, with the defaults.
    pub(super) fn decode(&self) -> Result<Values, Failure> {
        with_defaults(&merged([&self.agent, &only(&self.server, "server")]))
    }
}
