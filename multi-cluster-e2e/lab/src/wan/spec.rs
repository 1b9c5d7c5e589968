//! The value of `--wan`: `east-west=80ms,1%`, with further links separated by commas.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context, ensure};

use super::site::{Site, list, resolve, sorted};
use crate::network::Quality;

/// Link names with their quality. The names are resolved when the lab's clusters are known.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct WanSpec(Vec<(String, Quality)>);

impl WanSpec {
    /// Joins the values of several `--wan` options.
    pub fn join(all: impl IntoIterator<Item = Self>) -> Self {
        Self(all.into_iter().flat_map(|spec| spec.0).collect())
    }

    /// Whether no link is given, so that the lab simulates none.
    pub fn is_none(&self) -> bool {
        self.0.is_empty()
    }

    /// Resolves the link names to their sorted ends.
    pub(super) fn links(&self, sites: &[Site]) -> anyhow::Result<Vec<([Site; 2], Quality)>> {
        let mut found: Vec<([Site; 2], Quality)> = Vec::new();
        for (name, quality) in &self.0 {
            for ends in named_links(name, sites)?.into_iter().map(sorted) {
                ensure!(
                    !found.iter().any(|(other, _)| *other == ends),
                    "--wan names {name} twice"
                );
                found.push((ends, *quality));
            }
        }

        Ok(found)
    }
}

/// Splits `A-B` into its two ends. Their names may contain dashes too, so every dash is tried.
fn named_links(name: &str, sites: &[Site]) -> anyhow::Result<Vec<[Site; 2]>> {
    let mut splits = name
        .match_indices('-')
        .filter_map(|(at, _)| resolve(sites, [name.get(..at)?, name.get(at + 1..)?]).ok());

    splits.next().with_context(|| {
        format!(
            "--wan names the link {name}, which does not connect two of {}",
            list(sites)
        )
    })
}

impl FromStr for WanSpec {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let mut links: Vec<(String, String)> = Vec::new();
        for part in text.split(',') {
            match (part.split_once('='), links.last_mut()) {
                (Some((name, quality)), _) => {
                    links.push((name.trim().to_owned(), quality.to_owned()))
                }
                (None, Some((_, quality))) => *quality = format!("{quality},{part}"),
                (None, None) => {
                    anyhow::bail!("{part:?} belongs to no link: write east-west=80ms,1%")
                }
            }
        }

        let read = |(name, quality): (String, String)| {
            let quality = quality
                .parse()
                .with_context(|| format!("the value of the link {name} is invalid"))?;
            anyhow::Ok((name, quality))
        };

        links
            .into_iter()
            .map(read)
            .collect::<Result<_, _>>()
            .map(Self)
    }
}

impl fmt::Display for WanSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let links: Vec<String> = self
            .0
            .iter()
            .map(|(name, quality)| format!("{name}={quality}"))
            .collect();
        f.write_str(&links.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clusters(ids: &[&str]) -> Vec<Site> {
        Site::all(&ids.iter().map(|id| id.parse().unwrap()).collect::<Vec<_>>())
    }

    #[test]
    fn commas_separate_links_and_values() {
        let spec: WanSpec = "east-west=80ms,1%,east-servers=20ms".parse().unwrap();
        assert_eq!(spec.to_string(), "east-west=80ms,1%,east-servers=20ms");

        let links = spec.links(&clusters(&["east", "west"])).unwrap();
        let shown: Vec<String> = links
            .iter()
            .map(|(ends, quality)| format!("{} {}", list(ends), quality.round_trip.as_millis()))
            .collect();
        assert_eq!(shown, ["east, west 80", "east, servers 20"]);

        let both = WanSpec::join(["a-b=1ms".parse().unwrap(), "b-c=2ms".parse().unwrap()]);
        assert_eq!(both.to_string(), "a-b=1ms,b-c=2ms");
    }

    #[test]
    fn cluster_ids_may_contain_dashes() {
        let ids = clusters(&["us-east", "us", "east-1", "1"]);
        let named = |name: &str| {
            let links = format!("{name}=1ms")
                .parse::<WanSpec>()
                .unwrap()
                .links(&ids);
            links.map(|links| links[0].0.each_ref().map(|site| site.as_str().to_owned()))
        };

        assert_eq!(named("us-east-1").unwrap(), ["east-1", "us"]);
        assert_eq!(named("us-east-us").unwrap(), ["us", "us-east"]);
    }

    #[test]
    fn errors_name_the_wrong_part() {
        let ids = clusters(&["east", "west"]);

        let cases = [
            ("80ms", "belongs to no link"),
            ("east-west", "belongs to no link"),
            ("east-west=", "the value of the link east-west is invalid"),
            ("east-west=80", "the value of the link east-west is invalid"),
            (
                "east-wset=80ms",
                "does not connect two of east, west, servers",
            ),
            ("east-east=80ms", "does not connect two"),
            ("east-west=80ms,west-east=1ms", "west-east twice"),
        ];

        for (text, expected) in cases {
            let links = text.parse::<WanSpec>().and_then(|spec| spec.links(&ids));
            let error = format!("{:#}", links.unwrap_err());
            assert!(error.contains(expected), "{text:?}: {error}");
        }
    }
}
