//! The control records of the metadata log.
//!
//! A snapshot file, `<end offset>-<epoch>.checkpoint`, is a sequence of batches like a segment. It starts with a
//! control batch that holds the header and ends with one that holds the footer. A snapshot without a footer is
//! incomplete.

use bytes::Bytes;

use crate::data::{
    KRaftVersionRecord, LeaderChangeMessage, SnapshotFooterRecord, SnapshotHeaderRecord,
    VotersRecord,
};
use crate::messages::Message;
use crate::records::RecordView;
use crate::records::control::{ControlError, ControlRecordType, control_type};
use crate::wire::{DecodeError, Reader};

/// A control record of the metadata log.
#[derive(Clone, Debug, PartialEq)]
pub enum QuorumRecord {
    /// A controller has become the leader.
    LeaderChange(LeaderChangeMessage),
    /// The start of a snapshot.
    SnapshotHeader(SnapshotHeaderRecord),
    /// The end of a complete snapshot.
    SnapshotFooter(SnapshotFooterRecord),
    /// The finalized version of KRaft.
    KRaftVersion(KRaftVersionRecord),
    /// The current set of voters.
    Voters(VotersRecord),
    /// Another control record type, which readers skip.
    Other(ControlRecordType),
}

/// An error while decoding a control record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuorumRecordError {
    /// The key is invalid.
    #[error(transparent)]
    Control(#[from] ControlError),
    /// The value is invalid.
    #[error(transparent)]
    Decode(#[from] DecodeError),
}

impl QuorumRecord {
    /// Decodes a record of a control batch. As in Kafka, it is read as version 0 and trailing bytes are ignored,
    /// because later versions only append fields.
    ///
    /// # Errors
    /// [`QuorumRecordError`] if the key or value is truncated or malformed.
    pub fn decode(record: &RecordView<'_>) -> Result<Self, QuorumRecordError> {
        let value = || Reader::new(Bytes::copy_from_slice(record.value.unwrap_or_default()));
        Ok(match control_type(record)? {
            ControlRecordType::LeaderChange => {
                Self::LeaderChange(LeaderChangeMessage::decode(&mut value(), 0)?)
            }
            ControlRecordType::SnapshotHeader => {
                Self::SnapshotHeader(SnapshotHeaderRecord::decode(&mut value(), 0)?)
            }
            ControlRecordType::SnapshotFooter => {
                Self::SnapshotFooter(SnapshotFooterRecord::decode(&mut value(), 0)?)
            }
            ControlRecordType::KRaftVersion => {
                Self::KRaftVersion(KRaftVersionRecord::decode(&mut value(), 0)?)
            }
            ControlRecordType::KRaftVoters => Self::Voters(VotersRecord::decode(&mut value(), 0)?),
            other => Self::Other(other),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::control::control_key;
    use crate::records::{BatchBuilder, BatchView};

    fn decoded(kind: ControlRecordType, value: &[u8]) -> Result<QuorumRecord, QuorumRecordError> {
        let mut builder = BatchBuilder::new().control(true);
        builder.append(0, Some(&control_key(kind)), Some(value), &[]).unwrap();
        let batch = builder.build().unwrap();
        let batch = BatchView::read(&batch).unwrap();
        QuorumRecord::decode(&batch.records().unwrap().next().unwrap().unwrap())
    }

    #[test]
    fn records_are_read_by_their_type() {
        let header =
            decoded(ControlRecordType::SnapshotHeader, &[0, 0, 0, 0, 0, 0, 0, 0, 3, 232, 0]);
        let expected = SnapshotHeaderRecord { version: 0, last_contained_log_timestamp: 1000 };
        assert_eq!(header, Ok(QuorumRecord::SnapshotHeader(expected)));
        let footer = QuorumRecord::SnapshotFooter(SnapshotFooterRecord::default());
        assert_eq!(decoded(ControlRecordType::SnapshotFooter, &[0, 0, 0]), Ok(footer));
        let version = KRaftVersionRecord { version: 0, kraft_version: 1 };
        let version = QuorumRecord::KRaftVersion(version);
        assert_eq!(decoded(ControlRecordType::KRaftVersion, &[0, 0, 0, 1, 0]), Ok(version));
        let commit = ControlRecordType::Commit;
        assert_eq!(decoded(commit, &[]), Ok(QuorumRecord::Other(commit)));
    }

    #[test]
    fn decodes_newer_record_as_version_0() {
        // Version 1 adds each voter's directory ID, which is ignored.
        let mut newer = vec![0, 1, 0, 0, 0, 7, 1, 1, 0];
        newer.extend([9; 16]);
        let Ok(QuorumRecord::LeaderChange(change)) =
            decoded(ControlRecordType::LeaderChange, &newer)
        else {
            panic!("expected a leader change");
        };
        assert_eq!(change.leader_id, 7);
    }

    #[test]
    fn a_short_value_is_an_error() {
        let error = decoded(ControlRecordType::KRaftVoters, &[0, 0, 9]).unwrap_err();
        assert!(matches!(error, QuorumRecordError::Decode(_)), "{error}");
    }
}
