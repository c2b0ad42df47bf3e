//! InitProducerId for idempotent producers: each producer ID is allocated only once.

use crate::differential::{Session, compare_responses};
use protocol_codec::ErrorCode;
use protocol_codec::messages::init_producer_id::{Request, Response};
use tests::coordinator::eventually;

/// Retries while Kafka is still allocating its first block of producer IDs.
fn init_when_ready(session: &mut Session, version: i16, request: &Request) -> Response {
    let busy = ErrorCode::CoordinatorLoadInProgress.code();
    let response = eventually(|| {
        Some(session.client.call(version, request)).filter(|response| response.error_code != busy)
    });
    response.expect("a producer ID")
}

#[test]
fn ids_are_new_and_epochs_start_at_zero() {
    compare_responses(|session| {
        let mut seen = Vec::new();
        for version in 0..=5 {
            let request = Request {
                transactional_id: None,
                transaction_timeout_ms: i32::MAX,
                ..Default::default()
            };
            let mut response = init_when_ready(session, version, &request);
            assert!(
                response.producer_id >= 0 && !seen.contains(&response.producer_id),
                "{response:?} after {seen:?}"
            );
            seen.push(response.producer_id);
            response.producer_id = 0;
            session.note(&format!("InitProducerId version {version}"), &response);
        }
    });
}

/// Without a transactional ID, a producer that sends its old producer ID gets a new one (KIP-360).
#[test]
fn existing_producer_id_without_transactional_id() {
    compare_responses(|session| {
        for (producer_id, producer_epoch) in [(77, 3), (77, -1), (-1, 3)] {
            let request = Request {
                transactional_id: None,
                transaction_timeout_ms: 1000,
                producer_id,
                producer_epoch,
                ..Default::default()
            };
            let response = init_when_ready(session, 4, &request);
            session.note(
                "InitProducerId version 4 with an id",
                &(response.error_code, response.producer_epoch, response.producer_id >= 0),
            );
        }
    });
}
