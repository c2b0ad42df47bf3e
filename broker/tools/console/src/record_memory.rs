//! Limits the memory of the web console's requests for records, and of all its unsent responses.
//!
//! A request for records holds a permit while it builds its response. Every response is charged to the user until it has been sent,
//! so a client that reads slowly holds only its share of the memory and no permit.

use axum::http::StatusCode;
use bytes::Bytes;
use node_common::fair_pool::{Charge, FairPool};
use node_common::fair_semaphore::{FairPermit, FairSemaphore};
use node_common::fair_share::ShareExceeded;
use node_common::memory::defaults;

use super::error::ApiError;

/// The records that `browse::page` keeps for one request. Requests that exceed the budget for pages wait.
const PAGE_BYTES: usize = 8 << 20;

/// A response of up to this size is sent even if the user's share is exhausted. The limit on connections bounds their total.
const SMALL_RESPONSE_BYTES: usize = 16 << 10;

/// The limits that all requests share.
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
        let responses = FairPool::new(defaults::CONSOLE_RESPONSES.bytes());
        let requests = defaults::CONSOLE_PAGES.bytes() / PAGE_BYTES;
        // One user may have only one of the reserved requests, so that another user does not have to wait.
        let reserved = requests.div_ceil(2).max(2);
        Self {
            requests: FairSemaphore::new(reserved, requests.saturating_sub(reserved)),
            responses,
        }
    }

    /// Waits until a request of `user` may read records.
    pub(super) async fn admit(&self, user: Option<String>) -> FairPermit {
        self.requests.acquire(user).await
    }

    /// Checks that the share of `user` is not exhausted.
    ///
    /// # Errors
    /// Returns status 503 if it is.
    pub(super) fn check_share(&self, user: Option<String>) -> Result<(), ApiError> {
        self.responses.try_charge(user, 1).map(drop).map_err(share_exceeded)
    }

    /// Charges a response body to `user` until the returned bytes are dropped.
    ///
    /// # Errors
    /// Returns status 503, which the console retries, if the response `is_repeatable` and exceeds the user's share.
    pub(super) fn charge(
        &self,
        user: Option<String>,
        bytes: Bytes,
        is_repeatable: bool,
    ) -> Result<Bytes, ApiError> {
        let amount = self.responses.capped(bytes.len());
        let charge = if is_repeatable && bytes.len() > SMALL_RESPONSE_BYTES {
            self.responses.try_charge(user, amount).map_err(share_exceeded)?
        } else {
            self.responses.charge(user, amount)
        };
        Ok(Bytes::from_owner(ChargedBody { bytes, _charge: charge }))
    }
}

fn share_exceeded(error: ShareExceeded) -> ApiError {
    let message = format!("Too many responses are still being sent: {error}. Try again later.");
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, message)
}

impl AsRef<[u8]> for ChargedBody {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
