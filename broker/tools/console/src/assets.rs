//! The static files of the web console, embedded in the binary. They load nothing from other sites.
//!
//! All URLs are relative, so a reverse proxy can serve the console under any path.

use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;

use super::HttpState;

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const SVG: &str = "image/svg+xml";

macro_rules! files {
    ($($kind:ident $name:literal,)*) => {
        &[$(($name, $kind, include_bytes!(concat!("assets/", $name)))),*]
    };
}

/// Name, content type, content.
const FILES: &[(&str, &str, &[u8])] = files![
    HTML "index.html",
    CSS "style.css",
    CSS "views.css",
    SVG "icon.svg",
    SCRIPT "icons.js",
    SCRIPT "theme.js",
    SCRIPT "charts.js",
    SCRIPT "components.js",
    SCRIPT "dialog.js",
    SCRIPT "health.js",
    SCRIPT "links.js",
    SCRIPT "table.js",
    SCRIPT "main.js",
    SCRIPT "login.js",
    SCRIPT "api.js",
    SCRIPT "dom.js",
    SCRIPT "format.js",
    SCRIPT "polling.js",
    SCRIPT "load.js",
    SCRIPT "overview.js",
    SCRIPT "broker.js",
    SCRIPT "clients.js",
    SCRIPT "cluster.js",
    SCRIPT "configs.js",
    SCRIPT "search.js",
    SCRIPT "groups.js",
    SCRIPT "group.js",
    SCRIPT "reset-offsets.js",
    SCRIPT "selection.js",
    SCRIPT "tabbed.js",
    SCRIPT "security.js",
    SCRIPT "users.js",
    SCRIPT "acls.js",
    SCRIPT "quotas.js",
    SCRIPT "transactions.js",
    SCRIPT "tiered-storage.js",
    SCRIPT "mirrors.js",
    SCRIPT "schemas.js",
    SCRIPT "reassignments.js",
    SCRIPT "plans.js",
    SCRIPT "list.js",
    SCRIPT "topics.js",
    SCRIPT "topic.js",
    SCRIPT "topic-actions.js",
    SCRIPT "schedule.js",
    SCRIPT "record.js",
    SCRIPT "record-query.js",
    SCRIPT "records.js",
    SCRIPT "produce.js",
    SCRIPT "resend.js",
    SCRIPT "skip-record.js",
];

/// Unmodified third-party files. `vendor/README.md` records their origin.
const VENDORED: &[(&str, &str, &[u8])] = &[
    ("uplot.js", SCRIPT, include_bytes!("../vendor/uplot/uPlot.iife.min.js")),
    ("uplot.css", CSS, include_bytes!("../vendor/uplot/uPlot.min.css")),
];

pub(super) fn routes() -> axum::Router<HttpState> {
    axum::Router::new()
        .route("/", get(|| async { file("index.html") }))
        .route("/{file}", get(|Path(name): Path<String>| async move { file(&name) }))
}

fn file(name: &str) -> impl IntoResponse + use<> {
    let found = FILES.iter().chain(VENDORED).find(|(file_name, ..)| *file_name == name);
    let (status, kind, content) = match found {
        Some((_, kind, content)) => (StatusCode::OK, *kind, *content),
        None => {
            let not_found = &b"page not found; the web console is at /\n"[..];
            (StatusCode::NOT_FOUND, "text/plain", not_found)
        }
    };
    // The files change only with the binary, but a browser cannot detect an upgrade without revalidating.
    (status, [(header::CONTENT_TYPE, kind), (header::CACHE_CONTROL, "no-cache")], content)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The console must work offline and behind any proxy, so every reference is relative and embedded.
    #[test]
    fn console_is_self_contained() {
        let size: usize = FILES.iter().map(|(.., content)| content.len()).sum();
        assert!(size < 350_000, "{size} bytes");
        for (file, _, content) in FILES {
            let text = std::str::from_utf8(content).unwrap();
            for mark in ["from \"", "import(\"", "src=\"", "href=\""] {
                for named in text.split(mark).skip(1).filter_map(|rest| rest.split('"').next()) {
                    let name = named.trim_start_matches("./");
                    let is_here = name.starts_with('#')
                        || FILES.iter().chain(VENDORED).any(|(file_name, ..)| *file_name == name);
                    assert!(is_here, "{file} references the missing file {named}");
                }
            }
        }
    }
}
