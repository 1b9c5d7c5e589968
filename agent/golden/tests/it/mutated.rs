//! Cases with resources of all kinds: those of the golden files and of `mutated.yaml`, with random
//! changes that the decoders accept.
//!
//! `ISTHMUS_SEEDS=0..50` tries other seeds. Envoy alone validates EnvoyFilters, CEL expressions and
//! files, so these stay as they are.

use std::collections::BTreeSet;
use std::ops::Range;

use agent_objects::{AnyKind, Document, TABLE_KINDS};
use agent_testkit::resources::parse;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use serde_json::{Value, json};

use super::{CASES, resources};

/// Attempted changes of one resource.
const ATTEMPTS: usize = 12;
/// etcd's default limit for a whole resource. A text can be repeated more than once.
const MAX_TEXT_BYTES: usize = 1_536 * 1_024;
/// Cases from `mutated.yaml` for each seed.
const RICH_CASES: usize = 8;
/// With a change of these fields, a resource would apply to no Envoy, or contain what only Envoy
/// validates.
const KEPT: [&str; 9] = [
    "parentRefs",
    "parentRef",
    "targetRefs",
    "gateways",
    "gatewayClassName",
    "selector",
    "providers",
    "expression",
    "tagOverrides",
];
/// These kinds have no effect on Envoys, or only Envoy validates them.
const OTHER_KINDS: [&str; 8] = [
    "TrafficOverride",
    "EnvoyFilter",
    "GatewayClass",
    "WorkloadGroup",
    "ProxyConfig",
    "WasmPlugin",
    "TrafficExtension",
    "NetworkPolicy",
];
const TEXTS: [&str; 46] = [
    "",
    " ",
    "*",
    "*.example.com",
    "A.Example.COM",
    "a.example.com.",
    "a.example.com:80",
    "%",
    "100%",
    "%REQ(x)%",
    "%NO_SUCH%",
    "\\1",
    "\\",
    "a\nb",
    "a\0b",
    "a\tb",
    "é",
    "\"",
    "'",
    "(",
    "/",
    "//",
    "/a b",
    "/a?b#c",
    "/%zz",
    ":path",
    ":authority",
    "host",
    "Content-Length",
    "a,b",
    "a|b",
    "a/b",
    "0s",
    "1ns",
    "0.0001s",
    "1ms",
    "87600h",
    "315576000001s",
    "0.0.0.0",
    "0.0.0.0/0",
    "::",
    "::ffff:1.2.3.4",
    "10.1.0.1/8",
    "unix:///a",
    "spiffe://a/b",
    "https://a.test",
];
const NUMBERS: [i64; 16] = [
    -1,
    0,
    1,
    2,
    99,
    100,
    101,
    199,
    600,
    15_006,
    15_090,
    65_535,
    1_000_000,
    8_388_609,
    2_147_483_647,
    4_294_967_295,
];

pub(super) fn cases() -> Vec<(String, Vec<Value>)> {
    let rich = parse(include_str!("mutated.yaml"));
    let kinds: BTreeSet<_> = CASES
        .values()
        .flatten()
        .chain(&rich)
        .filter_map(kind_of)
        .map(|kind| &kind.resource)
        .collect();
    let all = TABLE_KINDS.iter().map(|table| &table.kind.resource);
    let missing = Vec::from_iter(
        all.filter(|kind| !kinds.contains(kind) && !OTHER_KINDS.contains(&kind.kind)),
    );
    assert!(
        missing.is_empty(),
        "add these kinds to mutated.yaml: {missing:?}"
    );
    assert_eq!(
        rich.iter()
            .find(|resource| kind_of(resource).is_some() && !is_valid(resource)),
        None
    );

    let mut cases = Vec::new();
    for seed in seeds() {
        let mut random = StdRng::seed_from_u64(seed);
        let files = CASES
            .iter()
            .map(|(case, own)| (case.as_str(), resources(case), own));

        let for_rich = std::iter::repeat_n(
            (
                "mutated.yaml",
                [resources("base"), rich.clone()].concat(),
                &rich,
            ),
            RICH_CASES,
        );

        for (case, mut resources, own) in files.chain(for_rich) {
            let own = resources
                .iter_mut()
                .rev()
                .take(own.len())
                .filter(|resource| kind_of(resource).is_some());

            let changes: Vec<String> = own
                .flat_map(|resource| mutate(resource, &mut random))
                .collect();

            if !changes.is_empty() {
                cases.push((
                    format!("{case} with seed {seed} ({})", changes.join("; ")),
                    resources,
                ));
            }
        }
    }
    cases
}

fn seeds() -> Range<u64> {
    let text = std::env::var("ISTHMUS_SEEDS").unwrap_or_else(|_| "0..3".to_owned());
    let (first, end) = text
        .split_once("..")
        .expect("ISTHMUS_SEEDS is a range such as 0..50");
    first.parse().unwrap()..end.parse().unwrap()
}

/// The kind of a resource that can be changed.
fn kind_of(resource: &Value) -> Option<&'static AnyKind> {
    let version = resource["apiVersion"].as_str();
    let mut kinds = TABLE_KINDS
        .iter()
        .map(|table| &table.kind)
        .filter(|kind| !OTHER_KINDS.contains(&kind.resource.kind));

    kinds.find(|kind| {
        resource["kind"] == kind.resource.kind
            && version.is_none_or(|it| it.starts_with(kind.resource.group))
    })
}

fn is_valid(resource: &Value) -> bool {
    kind_of(resource)
        .is_some_and(|kind| (kind.decode)(&Document::from_value(resource).unwrap()).is_ok())
}

/// Returns the changes that it has made.
fn mutate(resource: &mut Value, random: &mut StdRng) -> Vec<String> {
    let mut changes = Vec::new();
    for _ in 0..random.random_range(1..=ATTEMPTS) {
        let mut pointers = Vec::new();
        list_fields(&resource["spec"], "/spec", &mut pointers);
        let Some(pointer) = pointers.choose(random) else {
            break;
        };

        let mut changed = resource.clone();
        let field = changed.pointer_mut(pointer).unwrap();
        change(field, random);
        let text: String = field.to_string().chars().take(60).collect();

        if changed != *resource && is_valid(&changed) {
            changes.push(format!(
                "{} {pointer} = {text}",
                resource["metadata"]["name"]
            ));
            *resource = changed;
        }
    }

    changes
}

fn list_fields(value: &Value, pointer: &str, all: &mut Vec<String>) {
    let children: Vec<(String, &Value)> = match value {
        Value::Object(fields) => fields
            .iter()
            .map(|(name, it)| (name.replace('~', "~0").replace('/', "~1"), it))
            .collect(),
        Value::Array(items) => items
            .iter()
            .enumerate()
            .map(|(index, it)| (index.to_string(), it))
            .collect(),
        _ => Vec::new(),
    };

    for (name, child) in children
        .into_iter()
        .filter(|(name, _)| !KEPT.contains(&name.as_str()))
    {
        all.push(format!("{pointer}/{name}"));
        list_fields(child, &format!("{pointer}/{name}"), all);
    }
}

fn change(value: &mut Value, random: &mut StdRng) {
    let text = *TEXTS.choose(random).unwrap();

    match value {
        Value::String(old) => match random.random_range(0..10) {
            0 => *old = old.to_uppercase(),
            1 => {
                let count = [2, 300, 20_000].choose(random).unwrap() / old.len().clamp(1, 2);
                if old.len() * count <= MAX_TEXT_BYTES {
                    *old = old.repeat(count);
                }
            }
            2 | 3 => old.push_str(text),
            _ => *old = text.to_owned(),
        },
        Value::Number(_) => *value = json!(NUMBERS.choose(random)),
        Value::Bool(old) => *old = !*old,
        Value::Array(items) => match items.choose(random) {
            Some(item) if random.random_bool(0.8) => items.push(item.clone()),
            _ => items.clear(),
        },
        Value::Object(fields) => {
            let name = Vec::from_iter(fields.keys().cloned())
                .choose(random)
                .cloned()
                .unwrap_or_default();
            let removed = fields.remove(&name);

            // The keys of some maps are names of headers.
            if random.random_bool(0.5) {
                fields.extend(removed.map(|removed| (text.to_owned(), removed)));
            }
        }
        Value::Null => {}
    }
}
