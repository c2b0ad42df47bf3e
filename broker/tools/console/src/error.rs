//! API errors: an HTTP status and a JSON body with a human-readable message.

use axum::Json;
use axum::body::to_bytes;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use broker_client::cluster::ClusterError;
use node_common::logging::truncated;
use protocol_codec::ErrorCode;
use serde_json::json;

/// An upper bound for the length of axum's own rejection messages.
const MESSAGE_BYTES_MAX: usize = 4096;

#[derive(Debug)]
pub(super) struct ApiError {
    status: StatusCode,
    message: String,
}

impl ApiError {
    pub(super) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: truncated(message.into()) }
    }

    pub(super) fn status(&self) -> StatusCode {
        self.status
    }

    pub(super) fn message(&self) -> &str {
        &self.message
    }

    pub(super) fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    pub(super) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }
}

impl From<ClusterError> for ApiError {
    /// Transient errors map to 502 and 503, which the console retries automatically.
    fn from(error: ClusterError) -> Self {
        let status = match &error {
            ClusterError::NoSuchBroker(_) => StatusCode::NOT_FOUND,
            ClusterError::Unsupported { .. } => StatusCode::NOT_IMPLEMENTED,
            ClusterError::NoBrokerReachable(_) | ClusterError::Call(_) => StatusCode::BAD_GATEWAY,
            ClusterError::Rejected { code, .. } => status_for(*code),
        };
        Self::new(status, error.to_string())
    }
}

fn status_for(code: ErrorCode) -> StatusCode {
    match code {
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed
        | ErrorCode::TransactionalIdAuthorizationFailed => StatusCode::FORBIDDEN,
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::GroupIdNotFound
        | ErrorCode::TransactionalIdNotFound => StatusCode::NOT_FOUND,
        code if code.is_retriable() => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::BAD_REQUEST,
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        (self.status, Json(json!({ "error": self.message }))).into_response()
    }
}

/// Converts axum's own error responses to the JSON format of `ApiError`.
pub(super) async fn errors_as_json(response: Response) -> Response {
    let kind = response.headers().get(header::CONTENT_TYPE);
    let is_json = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/json"));
    let status = response.status();
    if is_json || !(status.is_client_error() || status.is_server_error()) {
        return response;
    }
    let (mut parts, body) = response.into_parts();
    let text = to_bytes(body, MESSAGE_BYTES_MAX).await.unwrap_or_default();
    let message = match &*String::from_utf8_lossy(&text) {
        "" => status.canonical_reason().unwrap_or("the request was rejected").to_owned(),
        text => text.to_owned(),
    };
    let mut response = ApiError::new(status, message).into_response();
    for body_header in [header::CONTENT_TYPE, header::CONTENT_LENGTH] {
        parts.headers.remove(body_header);
    }
    response.headers_mut().extend(parts.headers);
    response
}
