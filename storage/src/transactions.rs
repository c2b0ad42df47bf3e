//! The checks of a partition's producer state that coordinators make before they append.

use protocol_codec::{Offset, ProducerId};

use crate::append_rules::EndTransaction;
use crate::log::Log;
use crate::producer_state::admission::Occupancy;
use crate::producer_state::{AppendOrigin, ProducerBatch, ProducerCharge, ProducerStateError};

/// Returns the producer whose open transaction blocks `read_committed` consumers at `offset`. `None` means that no
/// transaction is open there, although a marker may not be replicated yet.
pub fn blocking_producer(log: &Log, offset: Offset) -> Option<ProducerId> {
    let (first, producer_id) = log.snapshot().first_undecided?;
    (first <= offset).then_some(producer_id)
}

/// Runs the producer checks of [`Log::append_end_transaction`] without appending.
///
/// # Errors
/// Fails if the marker is fenced or stale.
pub fn check_end_transaction(log: &Log, end: &EndTransaction) -> Result<(), ProducerStateError> {
    let end = *end;
    log.with_producers(move |producers| end.check(producers))
}

/// Checks that a coordinator may append to this producer's transaction.
///
/// # Errors
/// `InvalidProducerEpoch` if the producer is fenced.
pub fn check_producer(log: &Log, id: ProducerId, epoch: i16) -> Result<(), ProducerStateError> {
    let batch = ProducerBatch::of_coordinator(id, epoch);
    log.with_producers(move |producers| producers.check(&batch, AppendOrigin::Coordinator))
        .map(|_decision| ())
}

/// Returns the occupancy of the partition if a coordinator's write for this producer needs a charge. The append does not
/// check this, because a rejected write reloads a coordinator.
pub fn occupancy_if_uncharged(log: &Log, id: ProducerId) -> Option<Occupancy> {
    log.with_producers(move |producers| Occupancy::if_uncharged(producers, producers.entry(id)))
}

/// Keeps `charge` until the producer is idle or its state is removed. Drops it if the producer is unknown.
pub fn set_producer_charge(log: &Log, id: ProducerId, charge: ProducerCharge) {
    log.update_producers(true, |producers| producers.set_charge(id, charge));
}
