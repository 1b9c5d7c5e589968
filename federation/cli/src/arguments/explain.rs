//! The request of `explain`.

/// A request. Parts that are missing have a default.
#[derive(Debug, Clone, Default, PartialEq, Eq, clap::Args)]
pub struct RequestArgs {
    /// Method of a request. Default: GET.
    #[arg(long, value_name = "METHOD")]
    pub method: Option<String>,
    /// Path of a request, with its query. Default: /.
    #[arg(long, value_name = "PATH", value_parser = parse_path)]
    pub path: Option<String>,
    /// Header of a request. Can be repeated.
    #[arg(long = "header", value_name = "NAME: VALUE", value_parser = parse_header)]
    pub headers: Vec<String>,
}

impl RequestArgs {
    /// Whether the arguments describe a request.
    pub fn is_present(&self) -> bool {
        *self != Self::default()
    }
}

fn parse_path(text: &str) -> Result<String, String> {
    let is_valid = text.starts_with('/');
    is_valid
        .then(|| text.to_owned())
        .ok_or_else(|| "use a path that starts with /, for example /cart?id=1".to_owned())
}

fn parse_header(text: &str) -> Result<String, String> {
    let is_valid = text
        .split_once(':')
        .is_some_and(|(name, _)| !name.trim().is_empty());
    is_valid
        .then(|| text.to_owned())
        .ok_or_else(|| "use a name and a value, for example 'end-user: jason'".to_owned())
}
