//! The journal's on-disk format: a header followed by frames, in big-endian byte order. Each starts at a multiple of
//! [`BLOCK_BYTES`], so that no write touches a page with data that is already durable.
//!
//! ```text
//! header: magic "barnabas-journal" | version u32 | state u32 (0 closed, 1 open) | generation u64
//!         | bytes from u64 | crc32c u32
//! frame:  magic u32 | crc32c u32 of the rest | bytes u32 | unsynced u8 | entries u24
//!         | generation u64 | sequence u64 | tail u64 | entries
//! entry:  kind u8 | topic bytes u8 | 0 u16 | partition i32 | topic id 16 | leader epoch i32
//!         | bytes u32 | segment base i64 | position u64 | base offset i64 | end offset i64
//!         | topic | bytes
//! ```
//!
//! Frames of another generation are left over from an earlier run. `tail` is the oldest live frame. Frames before
//! `bytes from` have been replayed, so only their durable end offsets apply. The decoder checks every length against
//! the available bytes.
//!
//! `unsynced` is the number of earlier frames whose fsync had not ended when the frame was written. It is 0 in version 1.

use bytes::Buf;
use protocol_codec::records::header::crc32c;
use protocol_codec::topic_partition::is_legal_topic_name;
use protocol_codec::{LeaderEpoch, Offset, Uuid};

/// The alignment and minimum size of a write.
pub(super) const BLOCK_BYTES: u64 = 4096;
pub(super) const FRAME_HEAD_BYTES: usize = 40;
/// Upper bound for a valid frame.
pub(super) const FRAME_BYTES_MAX: usize = 8 << 20;

/// The version in which each frame is durable before the next one is written.
pub(super) const SERIAL_VERSION: u32 = 1;
/// The version in which several frames can be torn.
pub(super) const OVERLAPPING_VERSION: u32 = 2;
const HEADER_MAGIC: &[u8; 16] = b"barnabas-journal";
const HEADER_BYTES: usize = 44;
const FRAME_MAGIC: u32 = 0x424a_f001;

/// Identifies a partition by topic ID, which distinguishes recreated topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PartitionKey {
    pub topic_id: Uuid,
    pub partition: i32,
}

/// The first block of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalHeader {
    pub version: u32,
    /// `false` after a clean shutdown, when no frame is live.
    pub is_open: bool,
    pub generation: u64,
    /// The first frame whose bytes may be missing from the segments.
    pub bytes_from: u64,
}

/// An error decoding the journal header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum JournalHeaderError {
    /// The file was never written, or its first write was interrupted.
    Blank,
    Corrupt,
    UnsupportedVersion(u32),
}

impl JournalHeader {
    pub(super) fn encode(self) -> Vec<u8> {
        let mut block = Vec::with_capacity(BLOCK_BYTES as usize);
        block.extend_from_slice(HEADER_MAGIC);
        block.extend_from_slice(&self.version.to_be_bytes());
        block.extend_from_slice(&u32::from(self.is_open).to_be_bytes());
        block.extend_from_slice(&self.generation.to_be_bytes());
        block.extend_from_slice(&self.bytes_from.to_be_bytes());
        let crc = crc32c(&block);
        block.extend_from_slice(&crc.to_be_bytes());
        block.resize(BLOCK_BYTES as usize, 0);
        block
    }

    pub(super) fn decode(block: &[u8]) -> Result<Self, JournalHeaderError> {
        if block.iter().all(|byte| *byte == 0) {
            return Err(JournalHeaderError::Blank);
        }
        let fields = block.get(..HEADER_BYTES - 4).ok_or(JournalHeaderError::Corrupt)?;
        let mut reader = block.strip_prefix(HEADER_MAGIC).ok_or(JournalHeaderError::Corrupt)?;
        let corrupt = |_| JournalHeaderError::Corrupt;
        let version = reader.try_get_u32().map_err(corrupt)?;
        let state = reader.try_get_u32().map_err(corrupt)?;
        let generation = reader.try_get_u64().map_err(corrupt)?;
        let bytes_from = reader.try_get_u64().map_err(corrupt)?;
        let crc = reader.try_get_u32().map_err(corrupt)?;
        // Every version has this checksum, so that a damaged version is not mistaken for a newer one.
        if crc != crc32c(fields) {
            return Err(JournalHeaderError::Corrupt);
        }
        match version {
            SERIAL_VERSION..=OVERLAPPING_VERSION if state <= 1 => {
                Ok(Self { version, is_open: state == 1, generation, bytes_from })
            }
            ..=OVERLAPPING_VERSION => Err(JournalHeaderError::Corrupt),
            newer => Err(JournalHeaderError::UnsupportedVersion(newer)),
        }
    }
}

/// The fixed-size header of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameHead {
    pub crc: u32,
    /// Size of the frame without its padding.
    pub bytes: usize,
    /// The number of frames before this one that were not durable when it was written.
    pub unsynced: u8,
    pub entries: u32,
    pub generation: u64,
    pub sequence: u64,
    pub tail: u64,
}

impl FrameHead {
    /// Returns `None` if `bytes` does not start with a valid frame header.
    pub(super) fn decode(mut bytes: &[u8]) -> Option<Self> {
        if bytes.try_get_u32().ok()? != FRAME_MAGIC {
            return None;
        }
        let head = Self {
            crc: bytes.try_get_u32().ok()?,
            bytes: bytes.try_get_u32().ok()? as usize,
            unsynced: bytes.try_get_u8().ok()?,
            entries: bytes.try_get_uint(3).ok()? as u32,
            generation: bytes.try_get_u64().ok()?,
            sequence: bytes.try_get_u64().ok()?,
            tail: bytes.try_get_u64().ok()?,
        };
        let fits = (FRAME_HEAD_BYTES..=FRAME_BYTES_MAX).contains(&head.bytes);
        (fits && head.tail <= head.first_unsynced()).then_some(head)
    }

    /// Returns the first frame that was not durable when this one was written.
    pub(super) fn first_unsynced(&self) -> u64 {
        self.sequence.saturating_sub(self.unsynced.into())
    }

    /// Returns whether `frame` has the length and checksum in this header.
    pub(super) fn is_intact(&self, frame: &[u8]) -> bool {
        frame.len() == self.bytes && frame.get(8..).is_some_and(|rest| crc32c(rest) == self.crc)
    }
}

/// The fields of a [`FrameHead`] that relate it to the other frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FrameOrder {
    pub(super) sequence: u64,
    pub(super) tail: u64,
    pub(super) unsynced: u8,
}

/// Fills in the header of a frame whose entries start at [`FRAME_HEAD_BYTES`], and pads it to a block boundary.
pub(super) fn finish_frame(frame: &mut Vec<u8>, entries: u32, generation: u64, order: FrameOrder) {
    let FrameOrder { sequence, tail, unsynced } = order;
    let mut head = Vec::with_capacity(FRAME_HEAD_BYTES);
    head.extend_from_slice(&FRAME_MAGIC.to_be_bytes());
    head.extend_from_slice(&[0; 4]);
    head.extend_from_slice(&(frame.len() as u32).to_be_bytes());
    head.extend_from_slice(&(u32::from(unsynced) << 24 | entries).to_be_bytes());
    for number in [generation, sequence, tail] {
        head.extend_from_slice(&number.to_be_bytes());
    }
    if let Some(field) = frame.get_mut(..FRAME_HEAD_BYTES) {
        field.copy_from_slice(&head);
    }
    let crc = frame.get(8..).map_or(0, crc32c);
    if let Some(field) = frame.get_mut(4..8) {
        field.copy_from_slice(&crc.to_be_bytes());
    }
    frame.resize(in_blocks(frame.len()) as usize, 0);
}

/// Rounds `bytes` up to a multiple of the block size.
pub(super) fn in_blocks(bytes: usize) -> u64 {
    (bytes as u64).next_multiple_of(BLOCK_BYTES)
}

/// The type of a frame entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum EntryKind {
    /// Bytes of a segment.
    Bytes = 1,
    /// Records a durable end offset, without any bytes.
    DurableEnd = 2,
    /// Invalidates the partition's earlier entries for segments below the segment base, which may be truncated or
    /// replaced. The end offset is the new durable end offset.
    Invalidate = 3,
    /// The first bytes of a new log, whose files may not be durable. Replay creates them, unless any `Invalidate` entry of
    /// the partition follows.
    Create = 4,
}

/// The header of a frame entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryHead<'a> {
    pub kind: EntryKind,
    pub topic: &'a str,
    pub key: PartitionKey,
    pub leader_epoch: Option<LeaderEpoch>,
    pub segment_base: Offset,
    pub position: u64,
    pub base_offset: Offset,
    pub end_offset: Offset,
}

impl<'a> EntryHead<'a> {
    const FIXED_BYTES: usize = 64;

    /// Returns the header of an entry that describes no bytes of a segment.
    pub(super) fn new(
        kind: EntryKind,
        key: PartitionKey,
        topic: &'a str,
        end_offset: Offset,
    ) -> Self {
        Self {
            kind,
            topic,
            key,
            leader_epoch: None,
            segment_base: Offset::ZERO,
            position: 0,
            base_offset: Offset::ZERO,
            end_offset,
        }
    }

    /// Returns whether the entry can name a segment and an offset.
    pub(super) fn is_valid(&self) -> bool {
        is_legal_topic_name(self.topic)
            && self.key.partition >= 0
            && self.segment_base >= Offset::ZERO
            && self.end_offset >= Offset::ZERO
    }

    /// Returns the encoded size of the entry with `bytes` of segment data.
    pub(super) fn size(&self, bytes: usize) -> usize {
        Self::FIXED_BYTES + self.topic.len() + bytes
    }

    /// Appends the header to `frame`. The caller then appends `bytes` bytes of data.
    pub(super) fn encode(&self, bytes: usize, frame: &mut Vec<u8>) {
        frame.push(self.kind as u8);
        frame.push(self.topic.len() as u8);
        frame.extend_from_slice(&[0; 2]);
        frame.extend_from_slice(&self.key.partition.to_be_bytes());
        frame.extend_from_slice(self.key.topic_id.as_bytes());
        frame.extend_from_slice(&LeaderEpoch::to_wire(self.leader_epoch).to_be_bytes());
        frame.extend_from_slice(&(bytes as u32).to_be_bytes());
        frame.extend_from_slice(&self.segment_base.0.to_be_bytes());
        frame.extend_from_slice(&self.position.to_be_bytes());
        frame.extend_from_slice(&self.base_offset.0.to_be_bytes());
        frame.extend_from_slice(&self.end_offset.0.to_be_bytes());
        frame.extend_from_slice(self.topic.as_bytes());
    }
}

/// Decodes the entries of a frame whose checksum has been verified. Fails if they are malformed.
pub(super) fn entries<'a>(
    head: &FrameHead,
    frame: &'a [u8],
) -> Result<Vec<Entry<'a>>, &'static str> {
    let mut reader = frame.get(FRAME_HEAD_BYTES..).unwrap_or_default();
    let mut entries = Vec::new();
    for _ in 0..head.entries {
        entries.push(decode_entry(&mut reader).ok_or("malformed entry")?);
    }
    if reader.is_empty() { Ok(entries) } else { Err("trailing bytes after the last entry") }
}

/// An entry with its bytes.
pub(super) type Entry<'a> = (EntryHead<'a>, &'a [u8]);

fn decode_entry<'a>(reader: &mut &'a [u8]) -> Option<Entry<'a>> {
    let [kind, topic_bytes, _, _] = reader.try_get_u32().ok()?.to_be_bytes();
    let kind = match kind {
        1 => EntryKind::Bytes,
        2 => EntryKind::DurableEnd,
        3 => EntryKind::Invalidate,
        4 => EntryKind::Create,
        _ => return None,
    };
    let partition = reader.try_get_i32().ok()?;
    let topic_id = Uuid::from_bytes(reader.try_get_u128().ok()?.to_be_bytes());
    let leader_epoch = LeaderEpoch::from_wire(reader.try_get_i32().ok()?);
    let bytes = reader.try_get_u32().ok()? as usize;
    let segment_base = Offset(reader.try_get_i64().ok()?);
    let position = reader.try_get_u64().ok()?;
    let base_offset = Offset(reader.try_get_i64().ok()?);
    let end_offset = Offset(reader.try_get_i64().ok()?);
    let topic = std::str::from_utf8(reader.split_off(..usize::from(topic_bytes))?).ok()?;
    let bytes = reader.split_off(..bytes)?;
    let head = EntryHead {
        kind,
        topic,
        key: PartitionKey { topic_id, partition },
        leader_epoch,
        segment_base,
        position,
        base_offset,
        end_offset,
    };
    Some((head, bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(kind: EntryKind, topic: &str) -> EntryHead<'_> {
        EntryHead {
            kind,
            topic,
            key: PartitionKey { topic_id: Uuid::ONE, partition: 3 },
            leader_epoch: Some(LeaderEpoch(7)),
            segment_base: Offset(100),
            position: 4242,
            base_offset: Offset(110),
            end_offset: Offset(120),
        }
    }

    fn frame() -> Vec<u8> {
        let mut frame = vec![0; FRAME_HEAD_BYTES];
        entry(EntryKind::Bytes, "orders").encode(5, &mut frame);
        frame.extend_from_slice(b"bytes");
        entry(EntryKind::DurableEnd, "o").encode(0, &mut frame);
        finish_frame(&mut frame, 2, 99, FrameOrder { sequence: 12, tail: 10, unsynced: 1 });
        frame
    }

    #[test]
    fn frame_round_trips() {
        let frame = frame();
        assert_eq!(frame.len() as u64, BLOCK_BYTES);
        let head = FrameHead::decode(&frame).unwrap();
        assert_eq!((head.entries, head.generation, head.sequence, head.tail), (2, 99, 12, 10));
        assert_eq!(head.first_unsynced(), 11);
        let frame = &frame[..head.bytes];
        assert!(head.is_intact(frame));
        let entries = entries(&head, frame).unwrap();
        assert_eq!(entries[0], (entry(EntryKind::Bytes, "orders"), &b"bytes"[..]));
        assert_eq!(entries[1], (entry(EntryKind::DurableEnd, "o"), &b""[..]));
        let size = entries.iter().map(|(head, bytes)| head.size(bytes.len())).sum::<usize>();
        assert_eq!(size + FRAME_HEAD_BYTES, frame.len());
    }

    #[test]
    fn every_flipped_bit_is_noticed() {
        let good = frame();
        let bytes = FrameHead::decode(&good).unwrap().bytes;
        for bit in 0..bytes * 8 {
            let mut frame = good.clone();
            frame[bit / 8] ^= 1 << (bit % 8);
            let is_good = FrameHead::decode(&frame)
                .is_some_and(|head| frame.get(..head.bytes).is_some_and(|f| head.is_intact(f)));
            assert!(!is_good, "bit {bit}");
        }
    }

    #[test]
    fn rejects_malformed_entries() {
        for corruption in [(40, 9), (41, 255), (71, 255)] {
            let mut frame = frame();
            let head = FrameHead::decode(&frame).unwrap();
            frame[corruption.0] = corruption.1;
            assert!(entries(&head, &frame[..head.bytes]).is_err(), "{corruption:?}");
        }
    }

    #[test]
    fn decodes_valid_blank_corrupt_and_newer_headers() {
        let header = JournalHeader { version: 1, is_open: true, generation: 5, bytes_from: 7 };
        let block = header.encode();
        assert_eq!(JournalHeader::decode(&block), Ok(header));
        assert_eq!(JournalHeader::decode(&[0; 4096]), Err(JournalHeaderError::Blank));
        assert_eq!(JournalHeader::decode(&[]), Err(JournalHeaderError::Blank));
        for bit in 0..HEADER_BYTES * 8 {
            let mut block = block.clone();
            block[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(
                JournalHeader::decode(&block),
                Err(JournalHeaderError::Corrupt),
                "bit {bit}"
            );
        }
        let mut newer = block;
        newer[19] = 3;
        let crc = crc32c(&newer[..40]);
        newer[40..44].copy_from_slice(&crc.to_be_bytes());
        assert_eq!(JournalHeader::decode(&newer), Err(JournalHeaderError::UnsupportedVersion(3)));
    }
}
