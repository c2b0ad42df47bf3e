//! Time limits that keep the web console responsive while brokers or controllers are unreachable.

use std::time::Duration;

use axum::extract::Request;
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::Response;
use tokio::time::timeout;

use crate::error::ApiError;

/// The limit for an optional part of a response.
pub(super) const PART_TIMEOUT: Duration = Duration::from_secs(2);

/// The limit for a whole GET request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the result of `part`, or `None` if it takes too long and the response should omit it.
pub(crate) async fn within<T>(part: impl Future<Output = T>) -> Option<T> {
    timeout(PART_TIMEOUT, part).await.ok()
}

/// Middleware that ends a slow GET request with status 503. Requests for records have their own limits, and a change
/// is never abandoned, because its outcome would be unknown.
pub(super) async fn limit_reads(request: Request, next: Next) -> Result<Response, ApiError> {
    // The path is `/topics/{topic}/records`, optionally with further segments.
    let is_for_records = request.uri().path().split('/').nth(3) == Some("records");
    if request.method() != Method::GET || is_for_records {
        return Ok(next.run(request).await);
    }
    timeout(REQUEST_TIMEOUT, next.run(request)).await.map_err(|_| {
        let seconds = REQUEST_TIMEOUT.as_secs();
        let message = format!("the cluster did not respond within {seconds} s");
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, message)
    })
}
