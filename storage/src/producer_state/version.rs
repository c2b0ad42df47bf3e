//! The version of the transaction protocol.

/// The `transaction.version` that a producer uses, which may be lower than the cluster's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransactionVersion(pub i16);

impl TransactionVersion {
    /// The first version with one producer epoch per transaction.
    pub const EPOCH_PER_TRANSACTION: Self = Self(2);

    /// Returns whether ending a transaction bumps the producer epoch, so that a late request cannot affect the next one
    /// (KIP-890).
    pub fn has_epoch_per_transaction(self) -> bool {
        self.0 >= Self::EPOCH_PER_TRANSACTION.0
    }
}
