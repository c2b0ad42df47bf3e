//! Coordinators that are not ready yet: what clients do about it is to ask again.

use std::time::Instant;

use protocol_codec::ErrorCode;
use protocol_codec::messages::find_coordinator;

use crate::client::Client;
use crate::process::PATIENCE;

/// The key types of FindCoordinator.
pub const OF_GROUP: i8 = 0;
pub const OF_TRANSACTION: i8 = 1;
pub const OF_SHARE: i8 = 2;

/// Asks until there is an answer. A broker has no event to wait for here, only the next answer.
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

/// Whether clients ask again: the coordinator loads, or a transaction is decided and not all of its
/// partitions know.
#[must_use]
pub fn is_passing(code: i16) -> bool {
    let passing = [
        ErrorCode::ConcurrentTransactions,
        ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotCoordinator,
        // What a leader that cannot ask the coordinator tells older producers.
        ErrorCode::NotEnoughReplicas,
    ];
    passing.iter().any(|passing| passing.code() == code)
}

/// The answer that a client acts on in the end.
///
/// # Panics
/// When there is none.
pub fn settled(mut ask: impl FnMut() -> i16) -> i16 {
    eventually(|| Some(ask()).filter(|code| !is_passing(*code)))
        .expect("timed out retrying a transient error")
}

/// Waits until somebody coordinates a group or a transactional id. The first question makes the internal
/// topic.
///
/// # Panics
/// When nobody ever does.
pub fn wait_for_coordinator(client: &mut Client, key_type: i8, key: &str) {
    let coordinator_keys = vec![key.into()];
    let find = find_coordinator::Request { key_type, coordinator_keys, ..Default::default() };
    let find = || (client.call(6, &find).coordinators[0].error_code == 0).then_some(());
    assert!(eventually(find).is_some(), "no coordinator for {key}");
}
