//! Retry helpers for coordinators that are not ready yet.

use std::time::Instant;

use protocol_codec::ErrorCode;
use protocol_codec::messages::find_coordinator;

use crate::client::Client;
use crate::process::TEST_TIMEOUT;

/// The key types of FindCoordinator.
pub const GROUP_KEY_TYPE: i8 = 0;
pub const TRANSACTION_KEY_TYPE: i8 = 1;
pub const SHARE_KEY_TYPE: i8 = 2;

/// Calls `attempt` until it returns a value, or returns `None` on timeout. There is no event to wait for instead.
pub fn eventually<T>(mut attempt: impl FnMut() -> Option<T>) -> Option<T> {
    let deadline = Instant::now() + TEST_TIMEOUT;
    while Instant::now() < deadline {
        let result = attempt();
        if result.is_some() {
            return result;
        }
    }
    None
}

/// Returns whether clients retry after this error: the coordinator is loading, or a transaction's markers are still
/// being written.
#[must_use]
pub fn is_transient(code: i16) -> bool {
    let transient = [
        ErrorCode::ConcurrentTransactions,
        ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotCoordinator,
        // A leader returns this to older producers when it cannot reach the coordinator.
        ErrorCode::NotEnoughReplicas,
    ];
    transient.iter().any(|transient| transient.code() == code)
}

/// Retries while the error code is transient, and returns the final code.
///
/// # Panics
/// On timeout.
pub fn retry_transient(mut attempt: impl FnMut() -> i16) -> i16 {
    eventually(|| Some(attempt()).filter(|code| !is_transient(*code)))
        .expect("timed out retrying a transient error")
}

/// Waits until a group or transactional ID has a coordinator. The first request creates the internal topic.
///
/// # Panics
/// On timeout.
pub fn wait_for_coordinator(client: &mut Client, key_type: i8, key: &str) {
    let coordinator_keys = vec![key.into()];
    let find = find_coordinator::Request { key_type, coordinator_keys, ..Default::default() };
    let find = || (client.call(6, &find).coordinators[0].error_code == 0).then_some(());
    assert!(eventually(find).is_some(), "no coordinator for {key}");
}
