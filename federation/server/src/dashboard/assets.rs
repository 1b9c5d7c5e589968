//! The static files of the dashboard, embedded in the binary.
//!
//! Their URLs contain a hash of all files, so that browsers can cache them forever and never mix
//! two versions.

use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use sha2::{Digest, Sha256};

use super::state::DashboardState;

/// Paths that serve `index.html`. Its script selects the page by the path.
const PAGES: [&str; 13] = [
    "/dashboard/",
    "/dashboard/graph",
    "/dashboard/map",
    "/dashboard/latency",
    "/dashboard/services",
    "/dashboard/services/{namespace}/{name}",
    "/dashboard/timeline",
    "/dashboard/transfers",
    "/dashboard/trust",
    "/dashboard/servers",
    "/dashboard/audit",
    "/dashboard/clusters/{cluster}",
    "/dashboard/runbooks/{name}",
];

macro_rules! files {
    ($($name:literal),* $(,)?) => {
        /// Every file of `static/`, by its path there.
        const FILES: &[(&str, &str)] = &[$(($name, include_str!(concat!("static/", $name)))),*];
    };
}

files!(
    "index.html",
    "icon.svg",
    "icon-critical.svg",
    "icon-warning.svg",
    "capacity.js",
    "charts.css",
    "chart.js",
    "drains.js",
    "export.js",
    "figures.js",
    "find.js",
    "graph.css",
    "health.js",
    "period.js",
    "problems.js",
    "table.js",
    "vendor/dagre.js",
    "vendor/dagre-license.txt",
    "vendor/uplot.js",
    "vendor/uplot.css",
    "vendor/uplot-license.txt",
    "pages/cluster.js",
    "pages/runbook.js",
    "style.css",
    "parts.css",
    "map.css",
    "theme.js",
    "app.js",
    "api.js",
    "dom.js",
    "keys.js",
    "live.js",
    "icons.js",
    "patch.js",
    "clusters.js",
    "time.js",
    "traffic.js",
    "format.js",
    "pages/audit.js",
    "pages/diagram.js",
    "pages/graph.js",
    "pages/link.js",
    "pages/layout.js",
    "pages/latency.js",
    "pages/map.js",
    "pages/overview.js",
    "pages/servers.js",
    "pages/service.js",
    "pages/services.js",
    "pages/timeline.js",
    "pages/service-history.js",
    "pages/transfers.js",
    "pages/trust.js",
);

/// Hash of all files.
static VERSION: LazyLock<String> = LazyLock::new(|| {
    let mut hash = Sha256::new();
    for (name, text) in FILES {
        hash.update(name);
        hash.update(text);
    }

    hash.finalize()
        .iter()
        .take(8)
        .map(|byte| format!("{byte:02x}"))
        .collect()
});

static INDEX: LazyLock<String> = LazyLock::new(|| {
    file("index.html")
        .unwrap_or_default()
        .replace("{version}", &VERSION)
});

pub(super) fn routes() -> Router<Arc<DashboardState>> {
    let index = || get(async || html(&INDEX));
    let pages = PAGES
        .into_iter()
        .fold(Router::new(), |router, path| router.route(path, index()));

    pages
        // The script shows that the page does not exist.
        .route(
            "/dashboard/{*unknown}",
            get(async || (StatusCode::NOT_FOUND, html(&INDEX))),
        )
        .route(
            "/dashboard",
            get(async || Redirect::permanent("/dashboard/")),
        )
        .route("/dashboard/static/{version}/{*file}", get(asset))
}

fn html(text: &'static str) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "text/html; charset=utf-8"),
        (header::CACHE_CONTROL, "no-cache"),
    ];
    (headers, text).into_response()
}

/// Serves a file of the present version.
async fn asset(Path((version, name)): Path<(String, String)>) -> Response {
    let text = match file(&name) {
        Some(text) if version == *VERSION => text,
        _ => return (StatusCode::NOT_FOUND, "not found\n").into_response(),
    };

    let content_type = match name.rsplit_once('.') {
        Some((_, "js")) => "text/javascript; charset=utf-8",
        Some((_, "css")) => "text/css; charset=utf-8",
        Some((_, "svg")) => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    };

    let cache_forever = "public, max-age=31536000, immutable";
    (
        [
            (header::CONTENT_TYPE, content_type),
            (header::CACHE_CONTROL, cache_forever),
        ],
        text,
    )
        .into_response()
}

fn file(name: &str) -> Option<&'static str> {
    FILES
        .iter()
        .find(|(path, _)| *path == name)
        .map(|(_, text)| *text)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::PathBuf;

    use super::*;

    /// Paths of all files in `static/`.
    fn on_disk() -> BTreeSet<String> {
        let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("src/dashboard/static");
        let mut found = BTreeSet::new();
        let mut directories = vec![root.clone()];

        while let Some(directory) = directories.pop() {
            for entry in std::fs::read_dir(directory).unwrap() {
                let path = entry.unwrap().path();
                if path.is_dir() {
                    directories.push(path);
                } else {
                    found.insert(path.strip_prefix(&root).unwrap().display().to_string());
                }
            }
        }

        found
    }

    #[test]
    fn all_files_are_embedded_and_all_imports_resolve() {
        let served: BTreeSet<String> = FILES.iter().map(|(name, _)| (*name).to_owned()).collect();
        assert_eq!(served, on_disk());

        for (name, text) in FILES.iter().filter(|(name, _)| name.ends_with(".js")) {
            for line in text.lines().filter(|line| line.contains(" from \"")) {
                let target = line.split('"').nth(1).unwrap();
                let target = match (name.contains('/'), target.strip_prefix("../")) {
                    (true, Some(up)) => up.to_owned(),
                    (true, None) => format!("pages/{}", target.trim_start_matches("./")),
                    (false, _) => target.trim_start_matches("./").to_owned(),
                };
                assert!(file(&target).is_some(), "{name} imports {target}");
            }

            assert!(
                text.lines().count() <= 400,
                "{name} has more than 400 lines"
            );
        }
    }

    #[test]
    fn index_refers_to_present_version() {
        let marked = INDEX
            .matches(&format!("/dashboard/static/{}/", *VERSION))
            .count();
        assert!(marked > 3 && !INDEX.contains("{version}"), "{}", *INDEX);
    }
}
