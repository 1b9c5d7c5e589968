//! The layout of `--help`: commands in groups, and examples that are never wrapped.

use clap::{Command, CommandFactory, FromArgMatches};

use super::Arguments;

pub(super) const GLOBAL_OPTIONS: &str = "Global options";

/// What precedes the commands or arguments, as in the default template of clap.
const HEAD: &str = "{about-with-newline}\n{usage-heading} {usage}\n\n";

#[rustfmt::skip]
const GROUPS: [(&str, &[&str]); 6] = [
    ("Install and maintain", &["install", "join", "upgrade", "uninstall", "gitops", "token", "members", "snapshot", "recover"]),
    ("Observe", &["status", "clusters", "services", "traffic", "latency", "top", "transfers", "dashboard", "audit"]),
    ("Troubleshoot", &["check", "incidents", "explain", "analyze", "proxy", "authz", "gather"]),
    ("Move traffic", &["drain", "undrain", "drains", "promote", "failover", "dns"]),
    ("Workloads and trust", &["login", "logout", "inject", "network-policies", "machine", "migrate", "trust", "ca"]),
    ("Other", &["version", "completions"]),
];

impl Arguments {
    /// Parses the arguments of this process. Exits after `--help` and after an error.
    pub fn from_process() -> Self {
        let mut command = command();
        let matches = command.get_matches_mut();
        Self::from_arg_matches(&matches).unwrap_or_else(|error| error.format(&mut command).exit())
    }
}

fn command() -> Command {
    let command = Arguments::command();
    let header = command.get_styles().get_header();
    let body = format!(
        "{}{header}{GLOBAL_OPTIONS}:{header:#}\n{{options}}",
        groups(&command)
    );
    with_layout(command, &body)
}

/// clap has one heading for all subcommands, so each group is the help of a command of its own.
fn groups(command: &Command) -> String {
    let entry = |name: &&'static str| {
        let about = command.find_subcommand(name).and_then(Command::get_about);
        Command::new(*name).about(about.cloned().unwrap_or_default())
    };

    let mut text = String::new();
    for (heading, names) in GROUPS {
        let mut group = Command::new("group")
            .subcommand_help_heading(heading)
            .subcommands(names.iter().map(entry))
            .disable_help_flag(true)
            .disable_help_subcommand(true)
            .help_template("{all-args}");
        text += &format!("{}\n", group.render_help().ansi());
    }

    text
}

/// clap wraps `after_help`, but not the text of a template. So the paragraphs with indented lines
/// move to the template.
fn with_layout(command: Command, body: &str) -> Command {
    let after = command
        .get_after_help()
        .map(ToString::to_string)
        .unwrap_or_default();
    let (examples, prose): (Vec<&str>, Vec<&str>) = after
        .split("\n\n")
        .partition(|paragraph| paragraph.lines().any(|line| line.starts_with("  ")));

    let prose = Some(prose.join("\n\n")).filter(|prose| !prose.is_empty());
    command
        .help_template(format!(
            "{HEAD}{body}\n\n{}{{after-help}}",
            examples.join("\n\n")
        ))
        .after_help(clap::builder::Resettable::from(prose.map(Into::into)))
        .mut_subcommands(|subcommand| with_layout(subcommand, "{all-args}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_is_in_one_group() {
        let command = Arguments::command();
        let visible = command.get_subcommands().filter(|it| !it.is_hide_set());
        let mut visible: Vec<&str> = visible.map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|group| group.1).copied().collect();

        visible.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, visible);
    }

    #[test]
    fn examples_are_not_wrapped_in_a_narrow_terminal() {
        fn check(plain: &Command, shown: &mut Command) {
            let help = shown.render_long_help().to_string();
            let after = plain
                .get_after_help()
                .map(ToString::to_string)
                .unwrap_or_default();
            for line in after.lines().filter(|line| line.starts_with("  ")) {
                assert!(help.contains(line), "{line}\n{help}");
            }

            for (plain, shown) in plain.get_subcommands().zip(shown.get_subcommands_mut()) {
                assert_eq!(plain.get_name(), shown.get_name());
                check(plain, shown);
            }
        }

        check(&Arguments::command(), &mut command().term_width(50));
    }
}
