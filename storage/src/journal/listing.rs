//! Lists the contents of a journal frame by frame, for `barnabas storage dump`.

use std::path::Path;

use super::JournalError;
pub use super::format::{EntryHead, EntryKind, FrameHead, JournalHeader};
use super::replay::{self, JournalReader};
use crate::fs::Fs;

/// An item of a journal listing. Items are reported in write order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JournalItem<'a> {
    Header(JournalHeader),
    Frame {
        position: u64,
        head: FrameHead,
        /// The frame is live: a replay would use it.
        is_live: bool,
    },
    /// An entry of the preceding frame, and the number of bytes of a segment that it holds.
    Entry(EntryHead<'a>, usize),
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
    let JournalHeader { is_open, generation, .. } = header;
    visit(JournalItem::Header(header))?;
    let dir = path.parent().unwrap_or(path);
    let replay = JournalReader::open(fs, dir, path)?;
    let frames = replay.scan(generation)?;
    let live = if is_open { replay.live_range(&frames) } else { Ok(0..0) };
    let tail = frames.values().next_back().map_or(0, |newest| newest.head.tail);
    let listed_as_live = live.as_ref().map_or(tail..u64::MAX, Clone::clone);
    let mut frame = Vec::new();
    for found in frames.values() {
        let is_live = listed_as_live.contains(&found.head.sequence);
        visit(JournalItem::Frame { position: found.position, head: found.head, is_live })?;
        for (entry, bytes) in replay.entries(found, &mut frame)? {
            visit(JournalItem::Entry(entry, bytes.len()))?;
        }
    }
    live?;
    Ok(true)
}
