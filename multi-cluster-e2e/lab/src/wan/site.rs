//! The ends of links, and their names.

use anyhow::{Context, ensure};
use federation_model::ClusterId;

/// The site name of the federation servers.
const SERVERS: &str = "servers";

/// One end of a link.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Site {
    Cluster(ClusterId),
    /// All federation servers together, as the clusters see them.
    Servers,
    /// One federation server, as the other servers see it, with its process name.
    Server(String),
}

impl Site {
    /// The clusters, and then `servers`.
    pub(super) fn all(clusters: &[ClusterId]) -> Vec<Self> {
        clusters
            .iter()
            .cloned()
            .map(Self::Cluster)
            .chain([Self::Servers])
            .collect()
    }

    pub(super) fn as_str(&self) -> &str {
        match self {
            Self::Cluster(id) => id.as_str(),
            Self::Servers => SERVERS,
            Self::Server(name) => name,
        }
    }

    /// The site of a process. The names of a cluster's processes begin with its id.
    pub(super) fn of_process(sites: &[Self], name: &str) -> Option<Self> {
        let runs_it = |site: &&Self| match site {
            Self::Server(server) => server == name,
            _ => name
                .strip_prefix(site.as_str())
                .is_some_and(|rest| rest.starts_with('-')),
        };

        sites
            .iter()
            .filter(runs_it)
            .max_by_key(|site| site.as_str().len())
            .cloned()
    }

    pub(super) fn has_link_to(&self, other: &Self) -> bool {
        self != other && self.is_server() == other.is_server()
    }

    fn is_server(&self) -> bool {
        matches!(self, Self::Server(_))
    }

    fn includes(&self, other: &Self) -> bool {
        self == other || (*self == Self::Servers && other.is_server())
    }
}

/// The ends of a link in the order of the map of links.
pub(super) fn sorted(mut ends: [Site; 2]) -> [Site; 2] {
    ends.sort();
    ends
}

/// The links between two names, each with its ends in the order of the names. Between servers,
/// `servers` stands for each.
pub(super) fn resolve(sites: &[Site], names: [&str; 2]) -> anyhow::Result<Vec<[Site; 2]>> {
    let [one, other] = names.map(|name| {
        let site = sites.iter().find(|site| site.as_str() == name);
        site.with_context(|| {
            format!(
                "no link leads to {name}; the possible ends are {}",
                list(sites)
            )
        })
    });

    let one = one?;
    let other = other?;
    let mut links = Vec::new();

    for from in sites.iter().filter(|site| one.includes(site)) {
        for to in sites
            .iter()
            .filter(|site| other.includes(site) && from.has_link_to(site))
        {
            if !links.contains(&[to.clone(), from.clone()]) {
                links.push([from.clone(), to.clone()]);
            }
        }
    }

    ensure!(
        !links.is_empty(),
        "no link connects {}: name two different clusters, a cluster and `servers`, or with real packets two servers",
        names.join(" and ")
    );
    Ok(links)
}

/// The names of the sites, for error messages.
pub(super) fn list(sites: &[Site]) -> String {
    sites
        .iter()
        .map(Site::as_str)
        .collect::<Vec<_>>()
        .join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_belongs_to_cluster_with_longest_matching_id() {
        let ids = ["us", "us-east", "west"].map(|id| id.parse().unwrap());
        let sites = Site::all(&ids);

        let cases = [
            ("us-gateway", Some("us")),
            ("us-east-gateway", Some("us-east")),
            ("us-east", Some("us")),
            ("west-echo-1", Some("west")),
            ("western-agent", None),
            ("server-1", None),
        ];

        for (name, expected) in cases {
            let found = Site::of_process(&sites, name);
            assert_eq!(found.as_ref().map(Site::as_str), expected, "{name}");
        }
    }

    #[test]
    fn servers_stands_for_each_server_only_between_servers() {
        let mut sites = Site::all(&["east".parse().unwrap()]);
        sites.extend(["1", "2", "3"].map(|name| Site::Server(name.to_owned())));

        let cases = [
            (["servers", "east"], "servers, east"),
            (["3", "servers"], "3, 1; 3, 2"),
            (["servers", "servers"], "1, 2; 1, 3; 2, 3"),
            (["east", "1"], ""),
        ];

        for (names, expected) in cases {
            let links: Vec<_> = resolve(&sites, names)
                .iter()
                .flatten()
                .map(|ends| list(ends))
                .collect();
            assert_eq!(links.join("; "), expected);
        }
    }
}
