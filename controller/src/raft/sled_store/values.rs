//! Keys and values of the sled tree; the layout is described in [`super`].

use raft::eraftpb::{Entry, HardState};

use super::snapshot::checksum;
use super::store;
use crate::image::LogPosition;

/// Entry data is split into pieces of at most this size, so that each value stays below 64 KiB.
pub(super) const PIECE_SIZE_MAX: usize = 60 * 1024;

pub(super) const ENTRY_PREFIX: u8 = b'E';

const CRC_SIZE: usize = 4;

#[derive(Debug)]
pub(super) enum StoreKey {
    Format,
    HardState,
    Sequence,
    Truncated,
    Entry { index: u64, part: u16 },
}

impl StoreKey {
    pub(super) fn bytes(&self) -> Vec<u8> {
        match self {
            StoreKey::Format => vec![b'F'],
            StoreKey::HardState => vec![b'H'],
            StoreKey::Sequence => vec![b'S'],
            StoreKey::Truncated => vec![b'T'],
            StoreKey::Entry { index, part } => {
                let mut bytes = vec![ENTRY_PREFIX];
                bytes.extend_from_slice(&index.to_be_bytes());
                bytes.extend_from_slice(&part.to_be_bytes());
                bytes
            }
        }
    }
}

/// Parses an entry key into its index and part number.
pub(super) fn entry_key(key: &[u8]) -> Option<(u64, u16)> {
    let (index, part) = key.strip_prefix(&[ENTRY_PREFIX])?.split_first_chunk::<8>()?;
    Some((u64::from_be_bytes(*index), u16::from_be_bytes(part.try_into().ok()?)))
}

/// Adds a value, with its checksum, to a batch.
pub(super) fn put(batch: &mut sled::Batch, key: &StoreKey, value: &[u8]) {
    let key = key.bytes();
    let mut bytes = Vec::with_capacity(value.len() + CRC_SIZE);
    bytes.extend_from_slice(value);
    bytes.extend_from_slice(&crc(&key, value).to_le_bytes());
    batch.insert(key, bytes);
}

/// Adds the values that every write sets.
pub(super) fn put_state(batch: &mut sled::Batch, sequence: u64, state: &HardState) {
    put(batch, &StoreKey::Sequence, &sequence.to_le_bytes());
    put(batch, &StoreKey::HardState, &bytes_of([state.term, state.vote, state.commit]));
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ChecksumError {
    #[error("the value of {key} is too short")]
    TooShort { key: String },
    #[error("the checksum of {key} is {computed:08x} but should be {stored:08x}")]
    Mismatch { key: String, stored: u32, computed: u32 },
}

/// Verifies and strips the checksum of a stored value.
pub(super) fn checked<'a>(key: &[u8], stored: &'a [u8]) -> Result<&'a [u8], ChecksumError> {
    let Some((value, stored)) = stored.split_last_chunk::<CRC_SIZE>() else {
        return Err(ChecksumError::TooShort { key: name(key) });
    };
    let stored = u32::from_le_bytes(*stored);
    let computed = crc(key, value);
    if stored != computed {
        return Err(ChecksumError::Mismatch { key: name(key), stored, computed });
    }
    Ok(value)
}

fn crc(key: &[u8], value: &[u8]) -> u32 {
    checksum(&[key, value].concat())
}

fn name(key: &[u8]) -> String {
    match (key, entry_key(key)) {
        (_, Some((index, part))) => format!("entry {index} part {part}"),
        (b"F", _) => "the format version".to_owned(),
        (b"H", _) => "the hard state".to_owned(),
        (b"S", _) => "the sequence number".to_owned(),
        (b"T", _) => "the log start position".to_owned(),
        (other, _) => format!("the key {other:?}"),
    }
}

/// Adds all pieces of an entry to a batch and returns their number, or `None` if there are too many.
pub(super) fn put_entry(batch: &mut sled::Batch, entry: &Entry) -> Option<u16> {
    let content = store::content(entry);
    let pieces = u16::try_from(content.len().div_ceil(PIECE_SIZE_MAX).max(1)).ok()?;
    for part in 0..pieces {
        let start = usize::from(part) * PIECE_SIZE_MAX;
        let end = (start + PIECE_SIZE_MAX).min(content.len());
        let mut value = Vec::with_capacity(10 + end - start);
        value.extend_from_slice(&pieces.to_le_bytes());
        value.extend_from_slice(&entry.term.to_le_bytes());
        value.extend_from_slice(&content[start..end]);
        put(batch, &StoreKey::Entry { index: entry.index, part }, &value);
    }
    Some(pieces)
}

pub(super) fn remove_entry(batch: &mut sled::Batch, index: u64, pieces: u16) {
    for part in 0..pieces {
        batch.remove(StoreKey::Entry { index, part }.bytes());
    }
}

/// Parses a piece into the entry's piece count, its term and the data.
pub(super) fn piece(value: &[u8]) -> Option<(u16, u64, &[u8])> {
    let (pieces, rest) = value.split_first_chunk::<2>()?;
    let (term, data) = rest.split_first_chunk::<8>()?;
    Some((u16::from_le_bytes(*pieces), u64::from_le_bytes(*term), data))
}

pub(super) fn position(at: LogPosition) -> Vec<u8> {
    bytes_of([at.index, at.term])
}

pub(super) fn bytes_of<const N: usize>(numbers: [u64; N]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_le_bytes()).collect()
}

pub(super) fn numbers<const N: usize>(value: &[u8]) -> Option<[u64; N]> {
    let (numbers, rest) = value.as_chunks::<8>();
    let numbers: &[[u8; 8]; N] = numbers.try_into().ok()?;
    rest.is_empty().then(|| numbers.map(u64::from_le_bytes))
}
