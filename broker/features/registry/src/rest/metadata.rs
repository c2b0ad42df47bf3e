//! The routes below `/v1/metadata`, which describe the server and need no store.

use serde_json::json;

use super::{Request, Response};

/// Returns the response to a request for the server's metadata, or `None` for any other request.
pub(crate) fn server_metadata(request: Request<'_>, cluster_id: &str) -> Option<Response> {
    let name = request.path.strip_prefix("/v1/metadata/")?.trim_end_matches('/');
    let body = match (request.method, name) {
        // The second name is the default group ID of Confluent's registry.
        ("GET" | "HEAD", "id") => json!({ "id": "", "scope": { "path": [], "clusters": {
            "kafka-cluster": cluster_id,
            "schema-registry-cluster": "schema-registry",
        }}}),
        ("GET" | "HEAD", "version") => {
            json!({ "version": env!("CARGO_PKG_VERSION"), "commitId": "unknown" })
        }
        ("GET" | "HEAD", "deployment") => json!({ "attributes": [] }),
        _ => return None,
    };
    Some(Response { status: 200, body: body.to_string() })
}
