//! Retry helpers for coordinators that are not ready yet.

use std::time::Instant;

use protocol_codec::ErrorCode;
use protocol_codec::messages::find_coordinator;

use crate::client::Client;
use crate::process::PATIENCE;

/// The key types of FindCoordinator.
pub const OF_GROUP: i8 = 0;
pub const OF_TRANSACTION: i8 = 1;
pub const OF_SHARE: i8 = 2;

/// Calls `attempt` until it returns a value, or returns `None` on timeout. There is no event to wait for instead.
pub fn eventually<T>(mut ask: impl FnMut() -> Option<T>) -> Option<T> {
    let deadline = Instant::now() + PATIENCE;
    while Instant::now() < deadline {
        let answer = ask();
        if answer.is_some() {
            return answer;
        }
    }
    None
}

/// Returns whether clients retry after this error: the coordinator is loading, or a transaction's markers are still
/// being written.
#[must_use]
pub fn is_passing(code: i16) -> bool {
    let passing = [
        ErrorCode::ConcurrentTransactions,
        ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotCoordinator,
        // A leader returns this to older producers when it cannot reach the coordinator.
        ErrorCode::NotEnoughReplicas,
    ];
    passing.iter().any(|passing| passing.code() == code)
}

/// Retries while the error code is transient, and returns the final code.
///
/// # Panics
/// On timeout.
pub fn settled(mut ask: impl FnMut() -> i16) -> i16 {
    eventually(|| Some(ask()).filter(|code| !is_passing(*code)))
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
