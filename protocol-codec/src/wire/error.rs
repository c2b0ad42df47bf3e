//! Codec errors. A decode error means that the peer sent a malformed message. An encode error means that this process
//! built a message that its version cannot represent.

use thiserror::Error;

/// An error while decoding a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// A value or length extends past the end of the frame.
    #[error("expected {wanted} bytes, but only {remaining} remain")]
    Truncated {
        /// Bytes that the value needs, or the minimum for the declared number of elements.
        wanted: usize,
        /// Bytes that remain in the frame.
        remaining: usize,
    },
    /// A field is null but not nullable in this version.
    #[error("unexpected null in a field that is not nullable in this version")]
    UnexpectedNull,
    /// A string exceeds Kafka's limit of 32,767 bytes.
    #[error("a string of {0} bytes exceeds the limit of 32767")]
    StringTooLong(usize),
    /// A varint is too long or overflows its type.
    #[error("a varint overflows its type")]
    VarintTooLong,
    /// The bytes of the named field do not follow that field's own encoding.
    #[error("the contents of the field {0} are malformed")]
    MalformedField(&'static str),
    /// The request holds more array elements than [`MAX_ELEMENTS`](super::MAX_ELEMENTS).
    #[error("too many array elements in one message")]
    TooManyElements,
    /// The arrays would take more memory than [`allocation_limit`](super::allocation_limit) allows.
    #[error("the message would take too much memory for its size")]
    TooMuchMemory,
    /// Bytes remain after the end of the message.
    #[error("{0} bytes after the end of the message")]
    TrailingBytes(usize),
    /// A version outside the range of the message.
    #[error("{name} has no version {version}")]
    UnsupportedVersion {
        /// The message.
        name: &'static str,
        /// The requested version.
        version: i16,
    },
    /// The API key is unknown to Kafka 4.4 or was removed.
    #[error("unknown API key {0}")]
    UnknownApi(i16),
    /// A record of an internal topic whose type Kafka 4.4 does not know.
    #[error("unknown record type {0}")]
    UnknownRecordType(i16),
    /// A metadata record has a frame version that Kafka 4.4 does not know.
    #[error("unknown frame version {0}")]
    FrameVersion(u32),
}

/// An error while encoding a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum EncodeError {
    /// A version outside the range of the message.
    #[error("{name} has no version {version}")]
    UnsupportedVersion {
        /// The message.
        name: &'static str,
        /// The requested version.
        version: i16,
    },
    /// A non-ignorable field has a non-default value, but does not exist in this version.
    #[error("field {field} does not exist in version {version} and is not its default")]
    NotInVersion {
        /// The field.
        field: &'static str,
        /// The requested version.
        version: i16,
    },
    /// A field is null but not nullable in this version.
    #[error("field {field} is null, which version {version} does not allow")]
    UnexpectedNull {
        /// The field.
        field: &'static str,
        /// The requested version.
        version: i16,
    },
    /// A value is too long for its length field: 32,767 bytes for strings and 2 GiB otherwise.
    #[error("length {0} exceeds the limit of 32767 for a string or 2147483647 for other values")]
    TooLong(usize),
    /// The whole message is longer than [`Writer::with_limit`](super::Writer::with_limit) allows.
    #[error("the message is longer than {0} bytes")]
    OverLimit(usize),
}
