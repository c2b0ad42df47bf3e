//! The parts of a log's config that features supply as code: the compaction filter and the produce checks.
//!
//! They are in [`LogConfig`](crate::LogConfig), so that a log receives them atomically with its other configs.

use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;

use protocol_codec::Offset;
use protocol_codec::records::{BatchHeader, RecordView};

/// Returns whether a record of a batch is obsolete. It is not called for tombstones, markers or state records.
pub type IsObsolete = Box<dyn Fn(&BatchHeader, &RecordView<'_>) -> bool + Send + Sync>;

/// Extends compaction by key: it retains records without a key, and discards obsolete records.
///
/// A *state record* in the log itself defines which records are obsolete. The results must depend only on the arguments
/// and on immutable configs, so that all replicas discard the same records.
///
/// The only implementation is in a feature that depends on storage, so this trait keeps the dependency one-way.
pub trait CompactionFilter: Any + Debug + Send + Sync {
    /// Appends the key under which the keyless record at `offset` is compacted to `key`, which is empty.
    fn implicit_key(&self, offset: Offset, key: &mut Vec<u8>);

    /// Returns the key of the state records. A cleaning uses the last one in its dirty range.
    fn state_key(&self) -> &[u8];

    /// Decodes the value of a state record.
    ///
    /// # Errors
    /// Returns the reason why the value is invalid. The cleaner then discards nothing, and marks the log as uncleanable.
    fn read_state(&self, value: &[u8]) -> Result<IsObsolete, String>;
}

/// The rules by which a log with `cleanup.policy=compact` is compacted.
#[derive(Clone, Debug)]
pub enum Compaction {
    /// Kafka's rules, which require every record to have a key.
    ByKey,
    /// The log needs a filter that has not been supplied, so it is not compacted.
    NeedsFilter,
    /// Kafka's rules as extended by a filter. Remote segments are not compacted.
    Filtered(Arc<dyn CompactionFilter>),
}

impl PartialEq for Compaction {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::ByKey, Self::ByKey) | (Self::NeedsFilter, Self::NeedsFilter) => true,
            (Self::Filtered(own), Self::Filtered(other)) => Arc::ptr_eq(own, other),
            _ => false,
        }
    }
}

/// A value whose type is defined above the storage engine. It is equal only to its clones.
#[derive(Clone, Debug)]
pub struct Opaque(pub Arc<dyn Any + Send + Sync>);

impl PartialEq for Opaque {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}
