//! The check steps, in order. A step that passes leaves the lab unchanged.

mod bad_yaml;
mod cross_cluster;
mod dns;
mod envoy;
mod leader_killed;
mod local_first;
mod mesh;
mod refused_alike;
mod servers_gone;
mod strangers;
mod unexport;

use crate::check::Step;

/// All steps.
pub(super) const ALL: [Step; 11] = [
    Step {
        name: "dns",
        run: |context| Box::pin(dns::run(context)),
    },
    Step {
        name: "cross-cluster",
        run: |context| Box::pin(cross_cluster::run(context)),
    },
    Step {
        name: "envoy",
        run: |context| Box::pin(envoy::run(context)),
    },
    Step {
        name: "mesh",
        run: |context| Box::pin(mesh::run(context)),
    },
    Step {
        name: "local-first",
        run: |context| Box::pin(local_first::run(context)),
    },
    Step {
        name: "refused-alike",
        run: |context| Box::pin(refused_alike::run(context)),
    },
    Step {
        name: "strangers",
        run: |context| Box::pin(strangers::run(context)),
    },
    Step {
        name: "leader-killed",
        run: |context| Box::pin(leader_killed::run(context)),
    },
    Step {
        name: "servers-gone",
        run: |context| Box::pin(servers_gone::run(context)),
    },
    Step {
        name: "unexport",
        run: |context| Box::pin(unexport::run(context)),
    },
    Step {
        name: "bad-yaml",
        run: |context| Box::pin(bad_yaml::run(context)),
    },
];
