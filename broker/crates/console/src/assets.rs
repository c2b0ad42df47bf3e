//! The static files of the web console, embedded in the binary. They have no external dependencies.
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
    SVG "icon.svg",
    SCRIPT "main.js",
    SCRIPT "api.js",
    SCRIPT "dom.js",
    SCRIPT "format.js",
    SCRIPT "polling.js",
    SCRIPT "overview.js",
    SCRIPT "cluster.js",
    SCRIPT "configs.js",
    SCRIPT "search.js",
    SCRIPT "groups.js",
    SCRIPT "list.js",
    SCRIPT "topics.js",
    SCRIPT "topic.js",
    SCRIPT "records.js",
    SCRIPT "produce.js",
];

pub(super) fn routes() -> axum::Router<HttpState> {
    axum::Router::new()
        .route("/", get(|| async { file("index.html") }))
        .route("/{file}", get(|Path(name): Path<String>| async move { file(&name) }))
}

fn file(name: &str) -> impl IntoResponse + use<> {
    let (status, kind, content) = match FILES.iter().find(|(file_name, ..)| *file_name == name) {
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
        assert!(size < 300_000, "{size} bytes");
        for (file, _, content) in FILES {
            let text = std::str::from_utf8(content).unwrap();
            for mark in ["from \"", "src=\"", "href=\""] {
                for named in text.split(mark).skip(1).filter_map(|rest| rest.split('"').next()) {
                    let name = named.trim_start_matches("./");
                    let is_here = name.starts_with('#')
                        || FILES.iter().any(|(file_name, ..)| *file_name == name);
                    assert!(is_here, "{file} references the missing file {named}");
                }
            }
        }
    }
}
