//! `promtool` tests the rules: each alert fires and clears, and names a runbook.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use anyhow::ensure;
use multi_cluster_e2e_lab::binaries::Binaries;
use serde::Deserialize;

use super::files::{list, root};

#[derive(Debug, Deserialize)]
struct RuleFile {
    groups: Vec<Group>,
}

#[derive(Debug, Deserialize)]
struct Group {
    name: String,
    rules: Vec<Rule>,
}

/// The fields of a rule that these tests use.
#[derive(Debug, Deserialize)]
pub(crate) struct Rule {
    /// Name of the alert; `None` for a recording rule.
    pub(crate) alert: Option<String>,
    /// Name of its group.
    #[serde(skip)]
    pub(crate) group: String,
    /// PromQL expression.
    pub(crate) expr: String,
    #[serde(default)]
    labels: BTreeMap<String, String>,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

#[derive(Debug, Deserialize)]
struct TestFile {
    tests: Vec<Test>,
}

#[derive(Debug, Deserialize)]
struct Test {
    #[serde(default)]
    alert_rule_test: Vec<Expectation>,
}

#[derive(Debug, Deserialize)]
struct Expectation {
    alertname: String,
    #[serde(default)]
    exp_alerts: Vec<serde_json::Value>,
}

fn read<T: serde::de::DeserializeOwned>(path: &Path) -> anyhow::Result<T> {
    Ok(serde_saphyr::from_str(&std::fs::read_to_string(path)?)?)
}

/// Reads all rules.
pub(crate) fn rules() -> anyhow::Result<Vec<Rule>> {
    let mut rules = Vec::new();
    for path in list("deploy/alerts", "yaml")? {
        let file: RuleFile = read(&path)?;
        for group in file.groups {
            rules.extend(group.rules.into_iter().map(|rule| Rule {
                group: group.name.clone(),
                ..rule
            }));
        }
    }

    Ok(rules)
}

fn promtool(args: &[&str], directory: &str) -> anyhow::Result<()> {
    let output = Command::new(Binaries::prometheus("promtool")?)
        .args(args)
        .args(list(directory, "yaml")?)
        .output()?;

    let text = [output.stdout, output.stderr].concat();
    ensure!(
        output.status.success(),
        "promtool {args:?}: {}",
        String::from_utf8_lossy(&text)
    );
    Ok(())
}

#[test]
fn every_alert_fires_and_clears() -> anyhow::Result<()> {
    promtool(
        &["check", "rules", "--lint=all", "--lint-fatal"],
        "deploy/alerts",
    )?;
    promtool(&["test", "rules"], "deploy/alerts/tests")?;

    // For each alert, whether it fired and then cleared in the same test.
    let mut tested: BTreeMap<String, bool> = BTreeMap::new();
    for path in list("deploy/alerts/tests", "yaml")? {
        for test in read::<TestFile>(&path)?.tests {
            let mut fired: BTreeMap<String, bool> = BTreeMap::new();
            for expectation in test.alert_rule_test {
                let fires = !expectation.exp_alerts.is_empty();
                let fired_before = fired
                    .insert(expectation.alertname.clone(), fires)
                    .unwrap_or(false);
                *tested.entry(expectation.alertname).or_default() |= fired_before && !fires;
            }
        }
    }
    let untested: Vec<String> = rules()?
        .into_iter()
        .filter_map(|rule| rule.alert)
        .filter(|alert| tested.get(alert) != Some(&true))
        .collect();
    assert!(
        untested.is_empty(),
        "no test makes these alerts fire and clear: {untested:?}"
    );
    Ok(())
}

#[test]
fn every_alert_has_a_severity_and_a_runbook() -> anyhow::Result<()> {
    let alerts: Vec<Rule> = rules()?
        .into_iter()
        .filter(|rule| rule.alert.is_some())
        .collect();
    assert!(alerts.len() >= 8, "{alerts:?}");

    for rule in alerts {
        let severity = rule.labels.get("severity").map(String::as_str);
        assert!(
            matches!(severity, Some("info" | "warning" | "critical")),
            "{rule:?}"
        );

        let annotation = |name: &str| {
            rule.annotations
                .get(name)
                .map(String::as_str)
                .unwrap_or_default()
        };

        assert!(
            !annotation("summary").is_empty() && annotation("description").len() > 60,
            "{rule:?}"
        );

        let page = std::fs::read_to_string(root(annotation("runbook")))?;
        let name = rule.alert.as_deref().unwrap_or_default();
        assert!(
            annotation("runbook").starts_with("docs/runbooks/") && page.contains(name),
            "{rule:?}"
        );
    }

    Ok(())
}
