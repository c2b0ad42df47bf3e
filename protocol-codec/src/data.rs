//! Structures that are not requests or responses: client payloads in byte fields, control records and small file
//! formats. `build.rs` generates them from `schema/data/*.txt`.
//!
//! [`encode_with_version`] and [`decode_with_version`] handle structures that are prefixed with their version.

use bytes::{Bytes, BytesMut};

use crate::messages::Message;
use crate::wire::{DecodeError, EncodeError, Reader, Writer};

include!(concat!(env!("OUT_DIR"), "/data.rs"));

/// Encodes a 2-byte version followed by the structure, as in the byte fields of JoinGroup and SyncGroup and in the
/// values of internal topics.
///
/// # Errors
/// [`EncodeError`] if the structure cannot be represented in this version.
pub fn encode_with_version<M: Message>(message: &M, version: i16) -> Result<Bytes, EncodeError> {
    let mut w = Writer::new(BytesMut::new());
    w.i16(version);
    message.encode(&mut w, version)?;
    Ok(w.finish().buf.freeze())
}

/// Decodes a 2-byte version and the structure that follows, and returns both.
///
/// As in Kafka, a newer version is decoded as the highest known one, because later versions only append fields.
/// Trailing bytes are therefore allowed.
///
/// # Errors
/// [`DecodeError`] if the bytes are malformed.
pub fn decode_with_version<M: Message>(bytes: Bytes) -> Result<(M, i16), DecodeError> {
    let mut r = Reader::new(bytes);
    let version = r.i16()?;
    let message = M::decode(&mut r, version.min(M::MAX_VERSION))?;
    Ok((message, version))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StrBytes;

    #[test]
    fn decodes_newer_subscription_as_highest_known_version() {
        let subscription = ConsumerProtocolSubscription {
            topics: vec![StrBytes::from_static("t")],
            rack_id: Some(StrBytes::from_static("r")),
            ..Default::default()
        };
        let bytes = encode_with_version(&subscription, 3).unwrap();
        assert_eq!(decode_with_version(bytes.clone()), Ok((subscription.clone(), 3)));
        let newer = Bytes::from([&[0, 9], &bytes[2..], b"more"].concat());
        assert_eq!(decode_with_version(newer), Ok((subscription, 9)));
        let negative = Bytes::from_static(&[0xff, 0xff, 0, 0, 0, 0]);
        let name = ConsumerProtocolSubscription::NAME;
        assert_eq!(
            decode_with_version::<ConsumerProtocolSubscription>(negative),
            Err(DecodeError::UnsupportedVersion { name, version: -1 })
        );
    }
}
