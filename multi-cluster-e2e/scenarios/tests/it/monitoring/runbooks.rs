//! The `isthmus` commands in runbooks are valid, and each problem of `isthmus check` has an entry.

use std::collections::BTreeSet;

use clap::Parser;
use federation_cli::Arguments;

use super::files::{list, root};

/// Causes of unhealthy calls that `isthmus check` reports as `agent_disconnected` or
/// `cluster_expired`.
const REPORTED_FOR_THE_CLUSTER: [&str; 2] = ["exporter_disconnected", "caller_disconnected"];

/// Splits a shell command into arguments, up to a pipe or comment. Supports single quotes only.
fn split_args(line: &str) -> Vec<String> {
    let mut args = Vec::new();
    let mut arg = None::<String>;
    let mut quoted = false;

    for c in line.chars() {
        match c {
            '\'' => {
                quoted = !quoted;
                arg.get_or_insert_default();
            }
            ' ' if !quoted => args.extend(arg.take()),
            '|' | '#' if !quoted && arg.is_none() => return args,
            c => arg.get_or_insert_default().push(c),
        }
    }

    args.extend(arg);
    args
}

/// Finds `isthmus` commands in code blocks and code spans of a page.
fn commands(page: &str) -> Vec<String> {
    let joined = page.replace("\\\n", " ");
    let mut in_code_block = false;
    let mut found = Vec::new();

    for line in joined.lines() {
        if line.trim_start().starts_with("```") {
            in_code_block = !in_code_block;
        } else if in_code_block {
            found.push(line.trim().to_owned());
        } else {
            found.extend(line.split('`').skip(1).step_by(2).map(str::to_owned));
        }
    }

    found.retain(|command| command.starts_with("isthmus "));
    found
}

#[test]
fn every_command_in_a_runbook_exists() -> anyhow::Result<()> {
    let mut count = 0;
    let mut pages = list("docs/runbooks", "md")?;
    pages.push(root("docs/operations/troubleshooting.md"));

    for path in pages {
        for command in commands(&std::fs::read_to_string(&path)?) {
            if let Err(error) = Arguments::try_parse_from(split_args(&command)) {
                panic!("{}: `{command}`: {error}", path.display());
            }
            count += 1;
        }
    }

    assert!(count > 30, "only {count} commands were found");

    Ok(())
}

/// The strings in the `code` methods of the health model. Their matches are exhaustive, so a new
/// kind of problem adds a string.
fn problem_codes() -> anyhow::Result<BTreeSet<String>> {
    let mut codes = BTreeSet::new();
    let causes = root("federation/health/src/calls/cause.rs");
    for path in list("federation/health/src", "rs")?
        .into_iter()
        .chain([causes])
    {
        let source = std::fs::read_to_string(path)?;
        for rest in source.split(" fn code(").skip(1) {
            let body = rest.split_once("\n    }\n").map_or(rest, |(body, _)| body);
            codes.extend(body.split('"').skip(1).step_by(2).map(str::to_owned));
        }
    }

    codes.retain(|code| !REPORTED_FOR_THE_CLUSTER.contains(&code.as_str()));
    Ok(codes)
}

#[test]
fn every_problem_has_a_row_in_the_runbook() -> anyhow::Result<()> {
    let page = std::fs::read_to_string(root("docs/runbooks/problems.md"))?;
    let first_cells = page
        .lines()
        .filter_map(|line| line.strip_prefix('|')?.split('|').next());

    let listed: BTreeSet<String> = first_cells
        .flat_map(|cell| cell.split('`').skip(1).step_by(2))
        .map(str::to_owned)
        .collect();
    let codes = problem_codes()?;
    assert!(codes.len() > 30, "only {codes:?} were found");

    let different: Vec<&String> = codes.symmetric_difference(&listed).collect();
    assert!(
        different.is_empty(),
        "either the health model or problems.md lacks {different:?}"
    );

    Ok(())
}

#[test]
fn commands_are_found_in_blocks_and_in_text() {
    let page = "Ask `isthmus status`, not `kubectl get`.\n```\nisthmus drain west \\\n  --over 5m   # slowly\n```\n";
    let found = commands(page);
    assert_eq!(found.len(), 2);
    assert_eq!(
        split_args(&found[1]),
        ["isthmus", "drain", "west", "--over", "5m"]
    );

    assert_eq!(
        split_args("isthmus failover simulate 'down(west), x' | cat"),
        ["isthmus", "failover", "simulate", "down(west), x"]
    );
    assert!(Arguments::try_parse_from(split_args("isthmus drane west")).is_err());
}
