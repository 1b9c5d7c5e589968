//! Asks the administrator of a machine before it gets a probe command. The author of the
//! WorkloadGroup chooses that command, and it runs as root.

use std::io::{self, IsTerminal};

/// Succeeds if the administrator has allowed exactly this command: with the flag, in an earlier
/// `join`, or at the prompt. `config` is the present configuration file, or empty.
pub(super) fn require(
    command: &[String],
    allowed: Option<&str>,
    config: &str,
    ask: impl FnOnce() -> bool,
) -> Result<(), String> {
    // `Debug` escapes characters that could hide a part of the command in a terminal.
    let shown = format!("{command:?}");
    eprintln!("the readiness probe of the WorkloadGroup runs this command as root: {shown}");

    let is_allowed = match allowed {
        Some(text) => {
            text == shown
                || serde_json::from_str::<Vec<String>>(text).is_ok_and(|allowed| allowed == command)
        }
        None => installed_command(config).is_some_and(|installed| installed == command) || ask(),
    };
    if is_allowed {
        return Ok(());
    }

    let quoted = shown.replace('\'', r"'\''");
    Err(format!(
        "the probe command is not allowed; check it, and repeat with: --allow-probe-command '{quoted}'"
    ))
}

fn installed_command(config: &str) -> Option<Vec<String>> {
    let config: toml::Table = config.parse().ok()?;
    config
        .get("host")?
        .get("machine")?
        .get("probe")?
        .get("exec")?
        .get("command")?
        .clone()
        .try_into()
        .ok()
}

/// Without a terminal, the answer is no.
pub(super) fn ask() -> bool {
    if !io::stdin().is_terminal() {
        return false;
    }
    eprint!("Allow it? [y/N] ");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).is_ok() && matches!(answer.trim(), "y" | "Y" | "yes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn join_accepts_only_the_command_that_was_allowed() {
        let command = ["pg_isready", "-q"].map(str::to_owned);
        let config = |command| format!("[host.machine.probe.exec]\ncommand = {command}");
        let same = r#"["pg_isready","-q"]"#;
        let other = r#"["pg_isready"]"#;

        for (flag, config, answer, expected) in [
            (None, String::new(), false, false),
            (None, String::new(), true, true),
            (Some(same), String::new(), false, true),
            (Some(other), String::new(), true, false),
            (None, config(same), false, true),
            (None, config(other), false, false),
        ] {
            assert_eq!(
                require(&command, flag, &config, || answer).is_ok(),
                expected,
                "{flag:?} {config} {answer}"
            );
        }
    }

    #[test]
    fn error_names_a_flag_that_is_safe_in_a_terminal_and_a_shell() {
        let command = ["a'; b\r\u{1b}[2K".to_owned()];
        let error = require(&command, None, "", || false).unwrap_err();
        assert!(
            error.ends_with(r#"--allow-probe-command '["a'\''; b\r\u{1b}[2K"]'"#),
            "{error}"
        );

        assert_eq!(
            require(&command, Some(r#"["a'; b\r\u{1b}[2K"]"#), "", || false),
            Ok(())
        );
    }
}
