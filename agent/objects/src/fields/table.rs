//! Parses the files in `agent/objects/fields/`, whose README describes the format.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::condition::Condition;
use super::{NOT_SUPPORTED, Status};

const FILES: [&str; 11] = [
    include_str!("../../fields/authorization-policy.txt"),
    include_str!("../../fields/destination-rule.txt"),
    include_str!("../../fields/envoy-filter.txt"),
    include_str!("../../fields/istio-gateway.txt"),
    include_str!("../../fields/istio.txt"),
    include_str!("../../fields/peer-authentication.txt"),
    include_str!("../../fields/request-authentication.txt"),
    include_str!("../../fields/service-entry.txt"),
    include_str!("../../fields/sidecar.txt"),
    include_str!("../../fields/telemetry.txt"),
    include_str!("../../fields/virtual-service.txt"),
];

/// The `spec` of each kind, and the messages that kinds share.
pub(super) static KINDS: LazyLock<BTreeMap<&str, Field>> =
    LazyLock::new(|| parse(&FILES).expect("the files are constant, and a test parses them"));

/// A field with its rows and the fields below it.
#[derive(Debug, Default)]
pub(super) struct Field {
    pub(super) rows: Vec<Row>,
    /// `*` stands for each key of a map.
    pub(super) fields: BTreeMap<&'static str, Self>,
    /// The highest status here and below.
    pub(super) worst: Status,
}

#[derive(Debug, Clone)]
pub(super) struct Row {
    pub(super) status: Status,
    pub(super) condition: Condition,
    pub(super) text: &'static str,
}

/// What a line says about a field.
#[derive(Clone)]
enum Entry {
    Row(Row),
    /// The field has the fields of this section.
    See(&'static str),
}

type Sections = BTreeMap<&'static str, Vec<(Vec<&'static str>, Entry)>>;

impl Row {
    pub(super) fn message(&self) -> String {
        let effect = match self.status {
            Status::Same | Status::Differs => return self.text.to_owned(),
            Status::Ignored => "has no effect",
            Status::Unsupported => NOT_SUPPORTED,
        };

        if self.text.is_empty() {
            effect.to_owned()
        } else {
            format!("{effect}. {}", self.text)
        }
    }
}

impl Field {
    /// Whether no decoder knows it.
    pub(super) fn is_always_removed(&self) -> bool {
        self.fields.is_empty() && self.rows.iter().all(|row| row.status >= Status::Ignored)
    }

    fn add_section(
        &mut self,
        prefix: &[&'static str],
        name: &str,
        sections: &Sections,
    ) -> Result<(), String> {
        for (path, entry) in sections
            .get(name)
            .ok_or_else(|| format!("[{name}] is missing"))?
        {
            let path = [prefix, path.as_slice()].concat();
            match entry {
                Entry::Row(row) => self.add_row(&path, row),
                Entry::See(message) => self.add_section(&path, message, sections)?,
            }
        }

        Ok(())
    }

    fn add_row(&mut self, path: &[&'static str], row: &Row) {
        self.worst = self.worst.max(row.status);
        match path.split_first() {
            Some((&name, rest)) => self.fields.entry(name).or_default().add_row(rest, row),
            None => self.rows.push(row.clone()),
        }
    }
}

fn parse(files: &[&'static str]) -> Result<BTreeMap<&'static str, Field>, String> {
    let mut sections = Sections::new();

    let mut section = "";
    for line in files
        .iter()
        .copied()
        .flat_map(str::lines)
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
    {
        if let Some(name) = line
            .strip_prefix('[')
            .and_then(|rest| rest.strip_suffix(']'))
        {
            section = name;
            continue;
        }

        let (fields, entry) = parse_line(line).ok_or_else(|| format!("invalid row: {line}"))?;
        sections
            .entry(section)
            .or_default()
            .extend(paths(fields).map(|path| (path, entry.clone())));
    }

    let mut kinds = BTreeMap::new();
    for &name in sections.keys() {
        let mut spec = Field::default();
        spec.add_section(&[], name, &sections)?;
        kinds.insert(name, spec);
    }

    Ok(kinds)
}

fn parse_line(line: &'static str) -> Option<(&'static str, Entry)> {
    let (fields, rest) = line.split_once(" | ")?;
    let (status, text) = rest.split_once(" | ").unwrap_or((rest, ""));
    if let Some(message) = status.strip_prefix("see ") {
        return Some((fields, Entry::See(message)));
    }

    let (status, condition) = match status.split_once(" if ") {
        Some((status, condition)) => (status, Condition::parse(condition).ok()?),
        None => (status, Condition::default()),
    };

    let status = match status {
        "same" => Status::Same,
        "differs" if !text.is_empty() => Status::Differs,
        "ignored" => Status::Ignored,
        "unsupported" => Status::Unsupported,
        _ => return None,
    };

    Some((
        fields,
        Entry::Row(Row {
            status,
            condition,
            text,
        }),
    ))
}

/// `a.b, c` means `a.b` and `a.c`.
fn paths(fields: &'static str) -> impl Iterator<Item = Vec<&'static str>> {
    let first = fields.split_once(", ").map_or(fields, |(first, _)| first);
    let (parent, names) = fields.split_at(first.rfind('.').unwrap_or(0));
    names.split(", ").map(move |name| {
        parent
            .split('.')
            .chain(name.split('.'))
            .filter(|step| !step.is_empty())
            .collect()
    })
}
