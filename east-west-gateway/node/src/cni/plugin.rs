//! The chained CNI plugin of `isthmus-node`, a binary of its own. It holds the new network
//! namespace of a listed pod until the node proxy has written rules there. All other pods, and all
//! other commands, pass at once and need no node proxy.

mod chain;
mod json;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};
use std::{env, fs, io};

use chain::{CONF_DIR, COPY, PODS, VERSIONS};

/// The kubelet then tries again, with a new network namespace.
const TIMEOUT: Duration = Duration::from_secs(20);
const INTERVAL: Duration = Duration::from_millis(100);

fn main() -> ExitCode {
    let config = io::read_to_string(io::stdin()).unwrap_or_default();
    let version = json::string(&config, "cniVersion").unwrap_or("1.0.0");

    // Runtimes start a plugin by its path.
    let own = PathBuf::from(env::args_os().next().unwrap_or_default());

    match env::var("CNI_COMMAND").unwrap_or_default().as_str() {
        "VERSION" => println!(r#"{{"cniVersion":"{version}","supportedVersions":{VERSIONS:?}}}"#),
        "ADD" => {
            let _ignored = refresh_copy(&own);
            if !may_start(&own) {
                let message = "this ambient pod waits for the pod isthmus-node of its node";
                println!(r#"{{"cniVersion":"{version}","code":11,"msg":"{message}"}}"#);
                return ExitCode::FAILURE;
            }

            match json::member(&config, "prevResult").filter(|result| *result != "null") {
                Some(result) => println!("{result}"),
                None => println!(r#"{{"cniVersion":"{version}"}}"#),
            }
        }
        // If an outdated copy makes an earlier plugin fail, the runtime calls this one only to
        // clean up.
        "DEL" => drop(refresh_copy(&own)),
        _ => {}
    }

    ExitCode::SUCCESS
}

/// Without a node proxy, as after an uninstallation, the copy would otherwise hide all changes of
/// the original.
fn refresh_copy(own: &Path) -> io::Result<()> {
    let conf_dir = PathBuf::from(fs::read_to_string(own.with_file_name(CONF_DIR))?);
    match chain::with_plugin(&conf_dir) {
        Ok(Some(config)) if conf_dir.join(COPY).exists() => chain::write(&conf_dir, &config),
        Ok(_) => Ok(()),
        Err(_) => chain::remove(&conf_dir),
    }
}

/// The node proxy finds the network namespace in the environment of this process, and empties the
/// file when the rules exist.
#[allow(clippy::disallowed_methods, reason = "the plugin has no async runtime")]
fn may_start(own: &Path) -> bool {
    let arguments = env::var("CNI_ARGS").unwrap_or_default();
    let uid = arguments
        .split(';')
        .find_map(|pair| pair.strip_prefix("K8S_POD_UID="));

    let file = uid
        .filter(|uid| !uid.contains('/'))
        .map(|uid| own.with_file_name(PODS).join(uid));
    let Some(file) = file.filter(|file| file.is_file()) else {
        return true;
    };

    if fs::write(&file, std::process::id().to_string()).is_err() {
        return false;
    }

    let started = Instant::now();
    while fs::metadata(&file).is_ok_and(|file| file.len() > 0) {
        if started.elapsed() > TIMEOUT {
            return false;
        }
        std::thread::sleep(INTERVAL);
    }

    true
}
