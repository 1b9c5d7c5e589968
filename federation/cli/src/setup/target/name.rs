//! The name of a cluster in its clusterset, which cannot change later. Pure.

use federation_model::ClusterId;

use crate::failure::{Failure, Kind};
use crate::setup::problem;

/// What k3s, RKE2, kubeadm, Rancher and MicroK8s call each of their clusters.
const GENERIC: [&str; 4] = ["default", "kubernetes", "local", "microk8s"];

/// A cluster keeps its name. That of a new one is the end of its context: `kind-east`,
/// `gke_shop_eu_east`, `arn:...:cluster/east`.
pub(super) fn choose_name(
    given: Option<ClusterId>,
    known: Option<ClusterId>,
    context: &str,
) -> Result<ClusterId, Failure> {
    if let (Some(given), Some(known)) = (&given, &known)
        && given != known
    {
        return Err(problem(
            format!("{context} already has the name {known}"),
            "omit --cluster, or uninstall it first",
        ));
    }

    let last = context.rsplit(['/', '@', '_']).next().unwrap_or(context);

    // A context of OpenShift is `project/host:port/user`.
    let is_generic = GENERIC.contains(&last)
        || context
            .split('/')
            .nth(1)
            .is_some_and(|host| host.contains(':'));

    let derived = if is_generic {
        None
    } else {
        last.strip_prefix("kind-")
            .unwrap_or(last)
            .to_lowercase()
            .parse()
            .ok()
    };

    given.or(known).or(derived).ok_or_else(|| {
        Failure::new(
            Kind::Usage,
            format!("the context {context} gives no valid and unique name for the cluster"),
        )
        .hint("choose one with --cluster")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_of_a_cluster_follows_from_its_context() {
        for context in [
            "east",
            "kind-east",
            "gke_shop_europe-west1_east",
            "arn:aws:eks:eu-1:1:cluster/East",
            "admin@east",
        ] {
            assert_eq!(choose_name(None, None, context).unwrap().as_str(), "east");
        }

        for context in [
            "api.example.com:6443",
            "default",
            "kubernetes-admin@kubernetes",
            "default/api-prod:6443/alice",
        ] {
            assert!(choose_name(None, None, context).is_err(), "{context}");
            assert!(
                choose_name(None, "default".parse().ok(), context).is_ok(),
                "{context}"
            );
        }

        assert!(choose_name("a".parse().ok(), "b".parse().ok(), "c").is_err());
        assert_eq!(
            choose_name(None, "b".parse().ok(), "c").unwrap().as_str(),
            "b"
        );
    }
}
