//! Limits on request bodies, and on the requests that one user has in progress.

use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::Response;
use node_common::fair_pool::{Charge, FairPool};
use node_common::fair_semaphore::FairSemaphore;
use node_common::memory::defaults;

use super::error::ApiError;

/// The number of requests that are processed at a time, and the number that one user can have. Further requests wait.
const REQUESTS_MAX: usize = 128;
const USER_REQUESTS_MAX: usize = 96;

/// The number of diagnoses that run at a time. Each opens two connections to every broker, and one user can have two.
const DIAGNOSES_MAX: usize = 4;

/// The largest body of an ordinary request. A large JWT or a PEM keystore fits.
pub(super) const BODY_BYTES_MAX: usize = 64 << 10;

/// The largest body that writes a record. A record of 20 MB fits as JSON.
pub(super) const RECORD_BODY_BYTES_MAX: usize = 32 << 20;

/// A JSON value of a few bytes takes hundreds of bytes once it is parsed, so the size of a body does not bound memory.
const JSON_VALUES_MAX: usize = 2000;

/// The resources that console users share, by user name.
#[derive(Debug)]
pub(super) struct Limits {
    pub(super) requests: FairSemaphore<String>,
    pub(super) diagnoses: FairSemaphore<Option<String>>,
    /// The bytes of the bodies that exceed [`BODY_BYTES_MAX`].
    large_bodies: FairPool<String>,
}

impl Limits {
    pub(super) fn new() -> Self {
        let shared = USER_REQUESTS_MAX - 1;
        Self {
            requests: FairSemaphore::new(REQUESTS_MAX - shared, shared),
            diagnoses: FairSemaphore::new(DIAGNOSES_MAX - 1, 1),
            large_bodies: FairPool::new(defaults::CONSOLE_BODIES.bytes()),
        }
    }

    /// Charges a large body to `user`, or fails with status 429 if that exceeds the user's share.
    pub(super) fn charge_body(&self, user: &str, bytes: usize) -> Result<Charge<String>, ApiError> {
        let bytes = self.large_bodies.capped(bytes);
        self.large_bodies.try_charge(user.to_owned(), bytes).map_err(|exceeded| {
            let message = format!(
                "this user has {} bytes of large request bodies in progress, and all users have {} of at most {}; retry later",
                exceeded.held, exceeded.total, exceeded.limit
            );
            ApiError::new(StatusCode::TOO_MANY_REQUESTS, message)
        })
    }
}

/// Middleware that applies [`read_body`] with the limit for ordinary requests.
pub(super) async fn small_body(request: Request, next: Next) -> Result<Response, ApiError> {
    Ok(next.run(read_body(request, BODY_BYTES_MAX).await?).await)
}

/// Returns the most bytes that the body can have: its `Content-Length`, or `bytes_max` if it is chunked.
///
/// Fails with status 413 if the `Content-Length` exceeds `bytes_max`.
pub(super) fn body_bytes(request: &Request, bytes_max: usize) -> Result<usize, ApiError> {
    broker_http::body_bytes(request.body(), bytes_max).ok_or_else(|| too_large(bytes_max, "bytes"))
}

/// Reads the body into memory. Fails with status 413 if it exceeds `bytes_max` or has too many JSON values.
pub(super) async fn read_body(request: Request, bytes_max: usize) -> Result<Request, ApiError> {
    let (parts, body) = request.into_parts();
    let bytes = broker_http::read_body(body, bytes_max)
        .await
        .map_err(|error| ApiError::bad_request(format!("cannot read the request body: {error}")))?
        .ok_or_else(|| too_large(bytes_max, "bytes"))?;
    if nested_json_values(&bytes) > JSON_VALUES_MAX {
        return Err(too_large(JSON_VALUES_MAX, "JSON values"));
    }
    Ok(Request::from_parts(parts, bytes.into()))
}

fn too_large(limit: usize, unit: &str) -> ApiError {
    let message = format!(
        "the request body has more than {limit} {unit}; use the barnabas command or a Kafka client instead"
    );
    ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, message)
}

/// Returns an upper bound for the number of array elements and object members in `json`, without parsing it.
fn nested_json_values(json: &[u8]) -> usize {
    let mut values = 0;
    let mut is_in_string = false;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => _ = bytes.next(),
            b'[' | b'{' | b',' if !is_in_string => values += 1,
            _ => {}
        }
    }
    values
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_in_strings_is_not_counted() {
        assert_eq!(nested_json_values(br#"{"a":[1,2],"b":"[{,\",,\\","c":{"d":0}}"#), 6);
    }
}
