//! Labels and annotations without an effect.

use serde_json::json;

use super::*;
use crate::source::kinds::{Namespaces, Pods};

fn put(index: &mut Index, kind: KindRef, key: &str, label: &str) {
    let key = ObjectKey::from(key.to_owned());
    let metadata =
        json!({"namespace": &*key.namespace, "name": &*key.name, "labels": {label: "enabled"}});
    let object = json!({"metadata": metadata, "spec": {}, "status": {}}).to_string();
    index.apply(
        kind,
        Change::Set(Item::decode(kind, key, &object, &Default::default())),
    );
}

fn problems(index: &Index) -> Vec<String> {
    index
        .problems
        .report()
        .iter()
        .map(ToString::to_string)
        .collect()
}

#[test]
fn label_for_sidecars_is_reported_only_without_them() {
    let expected = "Namespace shop: metadata.labels[isthmus.dev/inject]: has no effect; set the chart value sidecars.enabled";
    for (has_sidecars, expected) in [(false, vec![expected]), (true, vec![])] {
        let mut index = Index::new(None, has_sidecars, None);
        put(&mut index, &Namespaces, "shop", "isthmus.dev/inject");
        assert_eq!(problems(&index), expected);
    }
}

#[test]
fn pods_with_the_same_label_are_one_problem_until_they_are_deleted() {
    let mut index = Index::new(None, true, None);
    for pod in ["shop/web-1", "shop/web-2"] {
        put(&mut index, &Pods, pod, "isthmus.dev/injcet");
    }
    assert_eq!(
        problems(&index),
        [
            "Pod shop/web-1: metadata.labels[isthmus.dev/injcet]: is unknown; did you mean isthmus.dev/inject?"
        ]
    );

    index.clear(&Pods);
    assert_eq!(problems(&index), [""; 0]);
}
