//! Every request and response of Kafka 4.4, in every version.
//!
//! There is one module per API, such as [`fetch`] with [`fetch::Request`] and [`fetch::Response`]. `build.rs` generates
//! them from `schema/api/*.txt`. Fields are in wire order.
//!
//! A field that a version lacks keeps its default when decoding. When encoding, it must have its default unless the
//! schema marks it as ignorable. `Default` gives Kafka's defaults, so a nullable string without an explicit default is
//! empty, not null.

use crate::ApiKey;
use crate::wire::{DecodeError, EncodeError, Reader, Writer};

/// A versioned message: a request, a response or a record of an internal topic.
pub trait Message: Sized {
    /// Kafka's name.
    const NAME: &'static str;
    /// The lowest version.
    const MIN_VERSION: i16;
    /// The highest version.
    const MAX_VERSION: i16;

    /// Decodes the message. Call [`Reader::finish`] to check for trailing bytes.
    ///
    /// # Errors
    /// [`DecodeError`] if the version is unsupported or the bytes are malformed.
    fn decode(r: &mut Reader, version: i16) -> Result<Self, DecodeError>;

    /// Encodes the message. After an error, the writer's contents must be discarded.
    ///
    /// # Errors
    /// [`EncodeError`] if the message cannot be represented in this version.
    fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError>;
}

/// A request, with its API key and response type.
pub trait Request: Message {
    /// The API key.
    const KEY: ApiKey;
    /// The response type. A response uses the version of its request.
    type Response: Response;
}

/// A response to a [`Request`].
pub trait Response: Message {
    /// Returns the `throttle_time_ms` field, or `None` if this API has none. Versions without the field do not encode
    /// it.
    fn throttle_time_ms(&mut self) -> Option<&mut i32>;

    /// Returns the first error code of the response or of one of its topics, partitions or other items, or 0 if there is
    /// no error.
    fn first_error_code(&self) -> i16;
}

include!(concat!(env!("OUT_DIR"), "/messages.rs"));

#[cfg(test)]
mod tests;
