//! Dashboards are valid for Grafana, and every panel explains what a bad value means.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::files::{Dashboard, array, dashboards, text};

/// Grafana units in use. Grafana shows an unknown unit as text after the value.
const UNITS: [&str; 12] = [
    "none",
    "short",
    "s",
    "ms",
    "percentunit",
    "bytes",
    "Bps",
    "ops",
    "reqps",
    "cps",
    "dateTimeFromNow",
    "bool",
];
/// Panel types in use, all built into Grafana.
const PANEL_TYPES: [&str; 5] = ["stat", "timeseries", "state-timeline", "table", "heatmap"];
/// Width of Grafana's grid.
const COLUMNS: u64 = 24;
/// Minimum length of a description. Shorter ones only repeat the title.
const MIN_DESCRIPTION: usize = 40;

/// Left, top, right and bottom edge of a panel, in columns and rows.
fn bounds(panel: &Value) -> Option<[u64; 4]> {
    let [x, y, w, h] =
        ["x", "y", "w", "h"].map(|name| panel.pointer(&format!("/gridPos/{name}"))?.as_u64());
    let x = x?;
    let y = y?;
    let w = w?;
    let h = h?;

    if w > 0 && h > 0 && x + w <= COLUMNS {
        Some([x, y, x + w, y + h])
    } else {
        None
    }
}

fn panel_problems(dashboard: &Dashboard, panel: &Value) -> Vec<String> {
    let mut problems = Vec::new();
    let mut check = |holds: bool, what: &str| {
        if !holds {
            problems.push(format!(
                "{}: {}: {what}",
                dashboard.name,
                text(panel, "/title")
            ));
        }
    };

    check(!text(panel, "/title").is_empty(), "no title");
    if text(panel, "/type") == "row" {
        return problems;
    }

    check(PANEL_TYPES.contains(&text(panel, "/type")), "unknown type");
    check(
        text(panel, "/description").len() >= MIN_DESCRIPTION,
        "no description of what a bad value means",
    );

    check(
        text(panel, "/datasource/uid") == "${datasource}",
        "does not use the datasource variable",
    );
    check(
        UNITS.contains(&text(panel, "/fieldConfig/defaults/unit")),
        "no unit or an unknown one",
    );

    let targets = array(panel, "/targets");
    let ids: BTreeSet<&str> = targets
        .iter()
        .map(|target| text(target, "/refId"))
        .collect();
    check(
        !targets.is_empty() && ids.len() == targets.len() && !ids.contains(""),
        "queries without a unique refId",
    );

    check(
        targets
            .iter()
            .all(|target| !text(target, "/expr").is_empty()),
        "a query is empty",
    );

    if let Some(steps) = panel
        .pointer("/fieldConfig/defaults/thresholds/steps")
        .and_then(Value::as_array)
    {
        let values: Vec<Option<f64>> = steps
            .iter()
            .map(|step| step.get("value")?.as_f64())
            .collect();
        let ascend = values.is_sorted_by(|a, b| a < b);
        check(
            values.first() == Some(&None) && ascend,
            "thresholds do not start with null or do not ascend",
        );
    }

    problems
}

fn problems(dashboard: &Dashboard) -> Vec<String> {
    let panels = array(&dashboard.json, "/panels");
    let mut problems: Vec<String> = panels
        .iter()
        .flat_map(|panel| panel_problems(dashboard, panel))
        .collect();

    let mut check = |holds: bool, what: String| {
        if !holds {
            problems.push(format!("{}: {what}", dashboard.name));
        }
    };

    check(
        text(&dashboard.json, "/uid") == format!("isthmus-{}", dashboard.name),
        "the uid does not match the file name".to_owned(),
    );

    check(
        dashboard.json["schemaVersion"]
            .as_u64()
            .is_some_and(|version| version >= 36),
        "no schemaVersion".to_owned(),
    );

    check(panels.len() > 1, "no panels".to_owned());
    for (name, kind) in [("datasource", "datasource"), ("cluster", "query")] {
        let is =
            |variable: &Value| text(variable, "/name") == name && text(variable, "/type") == kind;
        check(
            dashboard.variables().iter().any(is),
            format!("no variable {name}"),
        );
    }

    for variable in dashboard
        .variables()
        .iter()
        .filter(|variable| text(variable, "/type") == "query")
    {
        let uses = text(variable, "/datasource/uid") == "${datasource}";
        check(
            uses,
            format!(
                "the variable {} does not use the datasource variable",
                text(variable, "/name")
            ),
        );
    }

    let ids: BTreeSet<Option<u64>> = panels.iter().map(|panel| panel["id"].as_u64()).collect();
    check(
        ids.len() == panels.len() && !ids.contains(&None),
        "panels without a unique id".to_owned(),
    );

    for (index, panel) in panels.iter().enumerate() {
        let Some([left, top, right, bottom]) = bounds(panel) else {
            check(
                false,
                format!("{} is outside the grid", text(panel, "/title")),
            );
            continue;
        };

        let overlaps = panels.iter().skip(index + 1).find(|other| {
            bounds(other).is_some_and(|[l, t, r, b]| l < right && left < r && t < bottom && top < b)
        });
        let other = overlaps
            .map(|other| text(other, "/title"))
            .unwrap_or_default();

        check(
            overlaps.is_none(),
            format!("{} overlaps {other}", text(panel, "/title")),
        );
    }

    problems
}

#[test]
fn dashboards_are_valid_for_grafana() {
    let dashboards = dashboards().unwrap();
    let found: Vec<String> = dashboards.iter().flat_map(problems).collect();
    assert!(found.is_empty(), "{found:#?}");

    let uids: BTreeSet<&str> = dashboards
        .iter()
        .map(|dashboard| text(&dashboard.json, "/uid"))
        .collect();

    let titles: BTreeSet<&str> = dashboards
        .iter()
        .map(|dashboard| text(&dashboard.json, "/title"))
        .collect();
    assert_eq!(
        (uids.len(), titles.len()),
        (dashboards.len(), dashboards.len())
    );
}

#[test]
fn invalid_dashboards_are_detected() {
    let good = dashboards().unwrap().swap_remove(0);
    let panel = array(&good.json, "/panels")
        .iter()
        .position(|panel| text(panel, "/type") != "row")
        .unwrap();

    for (pointer, wrong) in [
        ("/uid", json!("x")),
        ("/schemaVersion", json!(1)),
        ("/templating/list/0/name", json!("source")),
        ("/templating/list/1/datasource/uid", json!("prometheus")),
        ("/panels/PANEL/id", json!(1)),
        ("/panels/PANEL/title", json!("")),
        ("/panels/PANEL/type", json!("graph")),
        ("/panels/PANEL/description", json!("Bad.")),
        ("/panels/PANEL/datasource/uid", json!("P1809F7CD0C75ACF3")),
        ("/panels/PANEL/fieldConfig/defaults/unit", json!("seconds")),
        (
            "/panels/PANEL/fieldConfig/defaults/thresholds/steps/0/value",
            json!(0),
        ),
        ("/panels/PANEL/gridPos/x", json!(23)),
        ("/panels/PANEL/gridPos/w", json!(24)),
        ("/panels/PANEL/targets/0/expr", json!("")),
        ("/panels/PANEL/targets/0/refId", json!("")),
    ] {
        let mut bad = good.clone();
        let pointer = pointer.replace("PANEL", &panel.to_string());
        *bad.json.pointer_mut(&pointer).expect(&pointer) = wrong;
        assert_ne!(problems(&bad), Vec::<String>::new(), "{pointer}");
    }
}
