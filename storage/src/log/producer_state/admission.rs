//! Admission of a producer's batch: producer state, transaction verification and the limit on new producers.

use std::fmt;
use std::sync::Arc;

use super::verification::{Verification, VerificationGuard, Verifications};
use super::{
    AppendDecision, AppendOrigin, ProducerBatch, ProducerStateError, ProducerStateManager,
};

/// Decides whether the batch of an unknown producer may create producer state. The error is a message for the client.
/// It runs under the log's lock, so it must not block.
pub type AdmitNewProducer<'a> =
    &'a dyn Fn(&ProducerBatch, Occupancy) -> Result<ProducerCharge, String>;

/// How much producer state a partition holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Occupancy {
    pub producers: usize,
}

/// A value that is dropped when the state of a producer is removed. Clones are equal.
#[derive(Clone, Debug)]
pub struct ProducerCharge(pub Arc<dyn fmt::Debug + Send + Sync>);

impl PartialEq for ProducerCharge {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for ProducerCharge {}

/// The broker's part of the checks for a client's batch.
#[derive(Clone, Copy)]
pub struct Admission<'a> {
    pub verification: Verification,
    /// `None` admits every producer.
    pub new_producer: Option<AdmitNewProducer<'a>>,
    /// Whether the batch may exceed `max.message.bytes` and `segment.bytes`.
    pub allows_oversize: bool,
}

impl fmt::Debug for Admission<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Admission")
            .field("verification", &self.verification)
            .finish_non_exhaustive()
    }
}

impl From<Verification> for Admission<'_> {
    fn from(verification: Verification) -> Self {
        Self { verification, new_producer: None, allows_oversize: false }
    }
}

/// The reason why a batch is not admitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdmissionError {
    Producer(ProducerStateError),
    /// The batch would start a transaction that the coordinator has not verified yet.
    Unverified(VerificationGuard),
    /// The error of [`Admission::new_producer`].
    NewProducer(String),
}

impl From<ProducerStateError> for AdmissionError {
    fn from(error: ProducerStateError) -> Self {
        Self::Producer(error)
    }
}

/// Decides whether to append a batch or treat it as a duplicate. Stores the charge of a new producer in `charge`.
///
/// # Errors
/// See [`AdmissionError`].
pub fn admit(
    producers: &ProducerStateManager,
    verifications: &mut Verifications,
    batch: &ProducerBatch,
    origin: AppendOrigin,
    Admission { verification, new_producer, .. }: Admission<'_>,
    charge: &mut Option<ProducerCharge>,
) -> Result<AppendDecision, AdmissionError> {
    let entry = if batch.has_producer() { producers.entry(batch.producer_id) } else { None };
    let check = |entry| ProducerStateManager::check_known(entry, batch, origin);
    let checked = entry.map_or(Ok(AppendDecision::Append), check);
    match checked {
        Ok(AppendDecision::Duplicate(_)) => return Ok(checked?),
        // Report a stale epoch before verification, because the producer can recover from it.
        Err(ProducerStateError::InvalidProducerEpoch { .. }) => return Ok(checked?),
        // A sequence error matters only after the transaction has been verified.
        Ok(AppendDecision::Append) | Err(_) => {}
    }
    let begins = batch.is_transactional
        && verification != Verification::Off
        && !producers.has_ongoing(batch.producer_id, batch.producer_epoch);
    if begins {
        if !verifications.admits(batch, verification) {
            return Err(AdmissionError::Unverified(verifications.begin(batch)));
        }
        verifications.check_sequence(batch)?;
    }
    if batch.has_producer()
        && entry.is_none()
        && let Some(admit_new) = new_producer
    {
        let occupancy = Occupancy { producers: producers.len() };
        *charge = Some(admit_new(batch, occupancy).map_err(AdmissionError::NewProducer)?);
    }
    Ok(checked?)
}
