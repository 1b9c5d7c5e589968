//! The check steps, in order. A step that passes leaves the lab unchanged.

mod cross_cluster;
mod datagrams;
mod dns;
mod failures;
mod held;
mod ingress;
mod local_first;
mod objects;
mod refused_alike;
mod rollout;
mod routing;
mod server_killed;
mod servers_gone;
mod sidecars;
mod strangers;
mod unexport;

use super::context::KindContext;
use crate::check::Step;

/// All steps. `deploy/kind/test.sh` counts the lines that begin with `Step {`.
pub(super) const ALL: [Step<KindContext>; 15] = [
    Step { name: "dns", run: |context| Box::pin(dns::run(context)) },
    Step { name: "cross-cluster", run: |context| Box::pin(cross_cluster::run(context)) },
    Step { name: "datagrams", run: |context| Box::pin(datagrams::run(context)) },
    Step { name: "objects", run: |context| Box::pin(objects::run(context)) },
    Step { name: "local-first", run: |context| Box::pin(local_first::run(context)) },
    Step { name: "refused-alike", run: |context| Box::pin(refused_alike::run(context)) },
    Step { name: "strangers", run: |context| Box::pin(strangers::run(context)) },
    Step { name: "sidecars", run: |context| Box::pin(sidecars::run(context)) },
    Step { name: "unexport", run: |context| Box::pin(unexport::run(context)) },
    Step { name: "agent-rollout", run: |context| Box::pin(rollout::run(context)) },
    Step { name: "server-killed", run: |context| Box::pin(server_killed::run(context)) },
    Step { name: "servers-gone", run: |context| Box::pin(servers_gone::run(context)) },
    Step { name: "agent-restarted", run: |context| Box::pin(failures::agent_restarted(context)) },
    Step { name: "gateway-restarted", run: |context| Box::pin(failures::gateway_restarted(context)) },
    Step { name: "nothing-left", run: |context| Box::pin(failures::nothing_left(context)) },
];
