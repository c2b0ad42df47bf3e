//! The page itself: a few files in the binary, in the languages of browsers, without anything from elsewhere.
//!
//! They name each other and the API by relative addresses, so that a proxy may have them below any path.

use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;

use super::Site;

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const SVG: &str = "image/svg+xml";

macro_rules! files {
    ($($kind:ident $name:literal,)*) => {
        &[$(($name, $kind, include_bytes!(concat!("page/", $name)))),*]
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
    SCRIPT "text.js",
    SCRIPT "every.js",
    SCRIPT "overview.js",
    SCRIPT "cluster.js",
    SCRIPT "configs.js",
    SCRIPT "find.js",
    SCRIPT "groups.js",
    SCRIPT "list.js",
    SCRIPT "topics.js",
    SCRIPT "topic.js",
    SCRIPT "records.js",
    SCRIPT "write.js",
];

pub(super) fn routes() -> axum::Router<Site> {
    axum::Router::new()
        .route("/", get(|| async { file("index.html") }))
        .route("/{file}", get(|Path(name): Path<String>| async move { file(&name) }))
}

fn file(name: &str) -> impl IntoResponse + use<> {
    let (status, kind, content) = match FILES.iter().find(|(one, ..)| *one == name) {
        Some((_, kind, content)) => (StatusCode::OK, *kind, *content),
        None => {
            let lost = &b"page not found; the web console is at /\n"[..];
            (StatusCode::NOT_FOUND, "text/plain", lost)
        }
    };
    // They change with the binary only, but a browser would not know when that does.
    (status, [(header::CONTENT_TYPE, kind), (header::CACHE_CONTROL, "no-cache")], content)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The page works offline and behind any proxy: what it names is here, and named by a relative address.
    #[test]
    fn the_page_has_all_that_it_needs() {
        let size: usize = FILES.iter().map(|(.., content)| content.len()).sum();
        assert!(size < 300_000, "{size} bytes");
        for (file, _, content) in FILES {
            let text = std::str::from_utf8(content).unwrap();
            for mark in ["from \"", "src=\"", "href=\""] {
                for named in text.split(mark).skip(1).filter_map(|rest| rest.split('"').next()) {
                    let name = named.trim_start_matches("./");
                    let is_here =
                        name.starts_with('#') || FILES.iter().any(|(one, ..)| *one == name);
                    assert!(is_here, "{file} references the missing file {named}");
                }
            }
        }
    }
}
