//! Arguments of `dashboard`.

const EXAMPLES: &str = "\
Examples:
  isthmus dashboard
  isthmus dashboard --no-browser --port 8080
  isthmus --servers fed-1.example:7400 dashboard    # prints the link of a server with its own dashboard address";

/// Arguments of `dashboard`.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct DashboardArgs {
    /// The port on 127.0.0.1, if the command forwards one. 0: a free port.
    #[arg(long, default_value_t = 0)]
    pub port: u16,
    /// Only print the link of the forwarded port. Otherwise, the program in BROWSER or the default
    /// browser opens it.
    #[arg(long)]
    pub no_browser: bool,
}
