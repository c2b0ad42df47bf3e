//! Copies of request data for long-lived state. A slice would keep the whole request frame in memory.

use bytes::Bytes;
use protocol_codec::StrBytes;

/// Copies a string into its own allocation.
pub fn owned_str(text: &StrBytes) -> StrBytes {
    StrBytes::from(&**text)
}

/// Copies bytes into their own allocation.
pub(crate) fn owned_bytes(bytes: &Bytes) -> Bytes {
    Bytes::copy_from_slice(bytes)
}
