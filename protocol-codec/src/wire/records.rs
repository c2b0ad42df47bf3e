//! The `records` field of Produce, Fetch and similar messages. The batches are either in memory or stored externally,
//! in which case encoding needs only their length.

use bytes::Bytes;

/// Record batches as a field of a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Records {
    /// The bytes are in memory. In a decoded message they are a slice of the frame.
    Memory(Bytes),
    /// Bytes that are not in memory, such as a region of a log segment.
    External(ExternalRecords),
}

/// A placeholder for `len` bytes that the sender inserts itself. Encoding records their position as a
/// [`Splice`](super::Splice).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExternalRecords {
    /// Number of bytes, which is encoded as the field's length.
    pub len: usize,
    /// An identifier that the sender chooses for these bytes.
    pub slot: u32,
}

impl Records {
    /// Returns the size of the record batches in bytes.
    #[must_use]
    pub fn len(&self) -> usize {
        match self {
            Self::Memory(bytes) => bytes.len(),
            Self::External(external) => external.len,
        }
    }

    /// Returns whether there are no batches.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the bytes if they are in memory, which is always the case for a decoded message.
    #[must_use]
    pub fn in_memory(&self) -> Option<&Bytes> {
        match self {
            Self::Memory(bytes) => Some(bytes),
            Self::External(_) => None,
        }
    }
}

impl From<Bytes> for Records {
    fn from(bytes: Bytes) -> Self {
        Self::Memory(bytes)
    }
}
