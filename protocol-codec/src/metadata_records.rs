//! The records of Kafka's metadata log, `__cluster_metadata`, in Kafka's format. `build.rs` generates one module per
//! record type from `schema/cluster_metadata/*.txt`.
//!
//! ```text
//! value of a record:   varint frame version = 1, varint api key, varint version, the structure
//! ```
//!
//! The key of these records is null. The log also has control records about the quorum and snapshots; see
//! [`QuorumRecord`].

mod quorum;

use bytes::{Bytes, BytesMut};

use crate::messages::Message;
use crate::wire::{DecodeError, EncodeError, Reader, Writer};

pub use self::quorum::{QuorumRecord, QuorumRecordError};

include!(concat!(env!("OUT_DIR"), "/metadata_records.rs"));

/// The version of the envelope around every record.
const FRAME_VERSION: u32 = 1;

impl MetadataRecord {
    /// Decodes a record value, which must have no trailing bytes, and returns the record with its version.
    ///
    /// # Errors
    /// [`DecodeError::FrameVersion`], [`DecodeError::UnknownRecordType`] or [`DecodeError::UnsupportedVersion`] if a
    /// newer Kafka wrote the record, or another error if it is malformed.
    #[inline]
    pub fn decode(bytes: Bytes) -> Result<(Self, i16), DecodeError> {
        let mut r = Reader::new(bytes);
        match r.unsigned_varint()? {
            FRAME_VERSION => {}
            other => return Err(DecodeError::FrameVersion(other)),
        }
        let api_key = short(&mut r)?;
        let version = short(&mut r)?;
        let record = Self::read(api_key, &mut r, version)?;
        r.finish()?;
        Ok((record, version))
    }

    /// Encodes the record value.
    ///
    /// # Errors
    /// [`EncodeError`] if the record cannot be represented in this version.
    #[inline]
    pub fn encode(&self, version: i16) -> Result<Bytes, EncodeError> {
        let mut w = Writer::new(BytesMut::new());
        w.unsigned_varint(FRAME_VERSION);
        w.unsigned_varint(u32::from(self.api_key().unsigned_abs()));
        w.unsigned_varint(u32::from(version.unsigned_abs()));
        self.write(&mut w, version)?;
        Ok(w.finish().buf.freeze())
    }
}

/// Reads an unsigned varint of at most 15 bits.
fn short(r: &mut Reader) -> Result<i16, DecodeError> {
    i16::try_from(r.unsigned_varint()?).map_err(|_| DecodeError::VarintTooLong)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_starts_with_envelope() {
        let record =
            MetadataRecord::FeatureLevel(FeatureLevelRecord { name: "f".into(), feature_level: 7 });
        let bytes = record.encode(0).unwrap();
        assert_eq!(&bytes[..], b"\x01\x0c\0\x02f\0\x07\0");
        assert_eq!((record.api_key(), record.name()), (12, "FeatureLevelRecord"));
        assert_eq!(MetadataRecord::decode(bytes), Ok((record, 0)));
    }

    #[test]
    fn distinguishes_newer_records_from_corruption() {
        let decode = |bytes: &'static [u8]| MetadataRecord::decode(Bytes::from_static(bytes));
        assert_eq!(decode(b"\x02\x0c\0\x02f\0\x07\0"), Err(DecodeError::FrameVersion(2)));
        assert_eq!(decode(b"\x01\x63\0"), Err(DecodeError::UnknownRecordType(99)));
        let name = FeatureLevelRecord::NAME;
        assert_eq!(
            decode(b"\x01\x0c\x01\x02f\0\x07\0"),
            Err(DecodeError::UnsupportedVersion { name, version: 1 })
        );
        assert_eq!(decode(b"\x01\x0c\0\x02f\0\x07\0!"), Err(DecodeError::TrailingBytes(1)));
        assert_eq!(decode(b"\x01\xff\xff\x7f\0"), Err(DecodeError::VarintTooLong));
    }
}
