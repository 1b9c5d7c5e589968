//! Golden files: each YAML file in `tests/golden` is added to `cluster.yaml`, and its snapshot has the statuses, diagnostics and xDS
//! resources that it changes. `INSTA_UPDATE=always` records them again.

mod diagnostics;
mod incremental;
mod outputs;
mod render;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use serde_json::Value;

use self::outputs::{Outputs, outputs};
use crate::support::resources::parse;

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden");

/// The resources of each file.
fn cases() -> BTreeMap<String, Vec<Value>> {
    let files = fs::read_dir(DIRECTORY).unwrap().map(|file| file.unwrap().path());
    let case = |path: std::path::PathBuf| {
        let name = path.file_name()?.to_str()?.strip_suffix(".yaml")?;
        Some((name.to_owned(), parse(&fs::read_to_string(&path).unwrap())))
    };
    files.filter_map(case).collect()
}

/// `after` without what is the same in `before`.
fn difference(before: &Value, after: &Value) -> Value {
    let children = |value: &Value| -> BTreeMap<String, Value> {
        match value {
            Value::Object(fields) => fields.clone().into_iter().collect(),
            Value::Array(items) => {
                items.iter().enumerate().map(|(index, item)| (index.to_string(), item.clone())).collect()
            }
            _ => BTreeMap::new(),
        }
    };
    let (old, new) = (children(before), children(after));
    if old.is_empty() || new.is_empty() {
        return after.clone();
    }
    let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let changed = names.into_iter().filter(|name| old.get(*name) != new.get(*name));
    changed
        .map(|name| {
            (name.clone(), difference(old.get(name).unwrap_or_default(), new.get(name).unwrap_or_default()))
        })
        .collect()
}

fn print_changes(before: &Outputs, after: &Outputs) -> String {
    let changes = difference(&serde_json::json!(before), &serde_json::json!(after));
    changes.as_object().unwrap().iter().map(|(name, value)| render::print(name, value, 0)).collect()
}

#[tokio::test]
async fn translation_matches_golden_files() {
    let mut cases = cases();
    let cluster = cases.remove("cluster").unwrap();
    let base = outputs(&cluster).await;
    let mut snapshots = vec![("cluster".to_owned(), print_changes(&Outputs::new(), &base))];
    for (name, resources) in cases {
        snapshots.push((name, print_changes(&base, &outputs(&[cluster.clone(), resources].concat()).await)));
    }
    insta::with_settings!({ snapshot_path => DIRECTORY, prepend_module_to_snapshot => false, omit_expression => true }, {
        for (name, text) in snapshots {
            insta::assert_snapshot!(name, text);
        }
    });
}
