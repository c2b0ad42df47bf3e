//! Limits the memory of all web console requests that read records.
//!
//! A request holds a permit while it builds its response. The response is then charged to the user until it has been sent,
//! so a client that reads slowly holds only its share of the memory and no permit.

use axum::http::StatusCode;
use bytes::Bytes;
use node_common::fair_pool::{Charge, FairPool};
use node_common::fair_semaphore::{FairPermit, FairSemaphore};

use super::error::ApiError;

/// The number of requests that read records at the same time. Further requests wait.
const CONCURRENT_REQUESTS: usize = 4;

/// One user may have only one of this many requests, so that another user does not have to wait.
const RESERVED_REQUESTS: usize = 2;

/// The limit for unsent responses. One user's share is enough for the largest record that the console decompresses.
const RESPONSE_BYTES_MAX: usize = 128 << 20;

/// The limits that all requests for records share.
#[derive(Debug)]
pub(super) struct RecordMemory {
    requests: FairSemaphore<Option<String>>,
    /// The bytes of unsent responses per user. The user is `None` if the console requires no login.
    responses: FairPool<Option<String>>,
}

/// A response body that releases its charge when it is dropped.
struct ChargedBody {
    bytes: Bytes,
    _charge: Charge<Option<String>>,
}

impl RecordMemory {
    pub(super) fn new() -> Self {
        let responses = FairPool::new(RESPONSE_BYTES_MAX);
        Self {
            requests: FairSemaphore::new(
                RESERVED_REQUESTS,
                CONCURRENT_REQUESTS - RESERVED_REQUESTS,
            ),
            responses,
        }
    }

    /// Waits until a request of `user` may read records.
    pub(super) async fn admit(&self, user: Option<String>) -> FairPermit {
        self.requests.acquire(user).await
    }

    /// Charges a response body to `user` until the returned bytes are dropped.
    ///
    /// # Errors
    /// Returns status 503, which the console retries, if the user's share is exhausted.
    pub(super) fn charge(&self, user: Option<String>, bytes: Bytes) -> Result<Bytes, ApiError> {
        let charge = self.responses.try_charge(user, bytes.len()).map_err(|error| {
            let message = format!(
                "Too many responses with records are still being sent: {error}. Try again later."
            );
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, message)
        })?;
        Ok(Bytes::from_owner(ChargedBody { bytes, _charge: charge }))
    }
}

impl AsRef<[u8]> for ChargedBody {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
