//! Lists the contents of a journal frame by frame, for `barnabas log dump`.

use std::path::Path;

use protocol_codec::{LeaderEpoch, Offset, Uuid};

use super::JournalError;
use super::format::{self, EntryKind};
use super::replay::{self, JournalReader};
use crate::fs::Fs;

/// An item of a journal listing. Items are reported in write order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JournalItem<'a> {
    Header {
        /// `false` after a clean shutdown, when no frame is live.
        is_open: bool,
        generation: u64,
        /// The first frame whose bytes a replay writes back.
        bytes_from: u64,
    },
    Frame {
        position: u64,
        sequence: u64,
        /// The oldest live frame when this one was written.
        tail: u64,
        bytes: usize,
        /// The frame is live: a replay would use it.
        is_live: bool,
    },
    /// An entry of the preceding frame.
    Entry {
        kind: &'static str,
        topic: &'a str,
        partition: i32,
        topic_id: Uuid,
        leader_epoch: Option<LeaderEpoch>,
        segment_base: Offset,
        position: u64,
        bytes: usize,
        base_offset: Offset,
        end_offset: Offset,
    },
}

/// Calls `visit` for each item in the journal at `path`, except frames of earlier generations. Returns `false` if the
/// journal is missing or blank.
///
/// # Errors
/// Fails if `visit` fails or the journal is unreadable. Corruption is reported after all readable items.
pub fn list<E: From<JournalError>>(
    fs: &dyn Fs,
    path: &Path,
    visit: &mut dyn FnMut(JournalItem<'_>) -> Result<(), E>,
) -> Result<bool, E> {
    let Some(header) = replay::read_header(fs, path)? else { return Ok(false) };
    let format::JournalHeader { is_open, generation, bytes_from } = header;
    visit(JournalItem::Header { is_open, generation, bytes_from })?;
    let dir = path.parent().unwrap_or(path);
    let replay = JournalReader::open(fs, dir, path)?;
    let frames = replay.scan(generation)?;
    let tail = frames.values().next_back().map_or(0, |newest| newest.head.tail);
    let mut frame = Vec::new();
    for found in frames.values() {
        let head = found.head;
        visit(JournalItem::Frame {
            position: found.position,
            sequence: head.sequence,
            tail: head.tail,
            bytes: head.bytes,
            is_live: is_open && head.sequence >= tail,
        })?;
        replay.read(found, &mut frame)?;
        let entries = format::entries(&head, &frame).map_err(|_| replay.corrupt(found.position))?;
        for (entry, bytes) in entries {
            visit(JournalItem::Entry {
                kind: match entry.kind {
                    EntryKind::Bytes => "bytes",
                    EntryKind::DurableEnd => "durable-end",
                    EntryKind::Invalidate => "invalidate",
                },
                topic: entry.topic,
                partition: entry.partition,
                topic_id: entry.topic_id,
                leader_epoch: entry.leader_epoch,
                segment_base: entry.segment_base,
                position: entry.position,
                bytes: bytes.len(),
                base_offset: entry.base_offset,
                end_offset: entry.end_offset,
            })?;
        }
    }
    if is_open {
        // Fails if a live frame is missing.
        replay.live_frames(generation)?;
    }
    Ok(true)
}
