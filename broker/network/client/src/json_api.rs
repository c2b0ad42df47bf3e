//! The shared format of the Balancer, Console, Mirror, Registry, Schedule and Tier APIs, for both the client and the broker.
//! A request is a JSON body, and a response is a JSON body or an error.

pub mod balancer;
pub mod console;
pub mod mirror;
pub mod registry;
pub mod schedule;
pub mod tier;

use std::time::Duration;

use bytes::Bytes;
use controller::ApiError;
use node_common::sort::OrderBy as _;
use node_common::task::TaskSet;
use protocol_codec::messages::{self, Request};
use protocol_codec::{ErrorCode, StrBytes};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::cluster::{Cluster, ClusterError, SendTo, check};

/// The body of a request.
pub trait JsonRequest: Serialize + DeserializeOwned + Clone + Send + Sync + 'static {
    /// The message that carries the body.
    type Message: Request<Response: JsonResponse + Send> + Send + Sync;

    /// Wraps a serialized body in its message.
    fn message(body: Bytes) -> Self::Message;
}

/// A response message that carries a JSON body or an error.
pub trait JsonResponse {
    /// Builds the response from the result of a handler.
    fn from_result(result: Result<Bytes, ApiError>) -> Self;

    /// Returns the serialized body.
    ///
    /// # Errors
    /// The response has an error code.
    fn checked_body(&self) -> Result<&[u8], ClusterError>;
}

macro_rules! json_responses {
    ($($api:ident),*) => {$(
        impl JsonResponse for messages::$api::Response {
            fn from_result(result: Result<Bytes, ApiError>) -> Self {
                match result {
                    Ok(body) => Self { error_code: 0, error_message: None, body },
                    Err(error) => Self {
                        error_code: error.code.into(),
                        error_message: error.message.map(StrBytes::from),
                        body: Bytes::new(),
                    },
                }
            }

            fn checked_body(&self) -> Result<&[u8], ClusterError> {
                check(self.error_code, self.error_message.as_deref())?;
                Ok(&self.body)
            }
        }
    )*};
}

json_responses!(balancer, console, mirror, registry, schedule, tier);

/// Sends a request once and returns the body of its response.
///
/// # Errors
/// The request fails, or the response has an error code.
pub async fn call<T: DeserializeOwned, R: JsonRequest>(
    cluster: &Cluster,
    to: SendTo<'_>,
    request: &R,
) -> Result<T, ClusterError> {
    let message = encode_request(request)?;
    decode_response(&cluster.send(to, &message).await?)
}

/// Sends `request` to all `brokers` concurrently and returns the results, ordered by broker ID. The result of a broker
/// is `None` after `timeout`.
pub async fn call_each<T: DeserializeOwned + Send + 'static, R: JsonRequest>(
    cluster: &Cluster,
    brokers: impl IntoIterator<Item = i32>,
    request: R,
    timeout: Duration,
) -> Vec<(i32, Option<Result<T, ClusterError>>)> {
    let mut tasks = TaskSet::default();
    for id in brokers {
        let cluster = cluster.clone();
        let request = request.clone();
        tasks.spawn(async move {
            let response = call::<T, R>(&cluster, SendTo::Broker(id), &request);
            (id, tokio::time::timeout(timeout, response).await.ok())
        });
    }
    let mut results = tasks.join_all().await;
    results.order_by_key(|(id, _)| *id);
    results
}

/// Builds the message for a request.
///
/// # Errors
/// The request cannot be serialized.
pub fn encode_request<R: JsonRequest>(request: &R) -> Result<R::Message, ClusterError> {
    Ok(R::message(Bytes::from(serde_json::to_vec(request).map_err(invalid_json)?)))
}

/// Returns the body of a response.
///
/// # Errors
/// The response has an error code, or its body is not a `T`.
pub fn decode_response<T: DeserializeOwned>(
    response: &impl JsonResponse,
) -> Result<T, ClusterError> {
    serde_json::from_slice(response.checked_body()?).map_err(invalid_json)
}

/// Parses the body of a request.
///
/// # Errors
/// `INVALID_REQUEST`. The message does not quote the body, which may be large.
pub fn parse_request<R: JsonRequest>(body: &[u8]) -> Result<R, ApiError> {
    serde_json::from_slice(body).map_err(|error| {
        let api = <R::Message as Request>::KEY;
        let line = error.line();
        let column = error.column();
        let message = format!(
            "the {api} request is invalid at line {line}, column {column}; use a client of the same release as the broker"
        );
        ApiError::new(ErrorCode::InvalidRequest, message)
    })
}

/// Serializes the body of a response.
///
/// # Errors
/// `UNKNOWN_SERVER_ERROR` if the value cannot be serialized.
pub fn encode_body(value: &impl Serialize) -> Result<Bytes, ApiError> {
    let body = serde_json::to_vec(value).map(Bytes::from);
    body.map_err(|error| ApiError::new(ErrorCode::UnknownServerError, error.to_string()))
}

fn invalid_json(error: serde_json::Error) -> ClusterError {
    ClusterError::Rejected {
        code: ErrorCode::UnknownServerError,
        message: Some(format!("invalid JSON in a request or response: {error}")),
    }
}
