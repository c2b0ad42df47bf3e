//! Dumps the journal's frames and entries.

use std::io::Write;

use protocol_codec::LeaderEpoch;
use storage::JournalError;
use storage::fs::Fs;
use storage::journal::listing::{EntryKind, JournalHeader, JournalItem, list};

use super::{DumpError, DumpWriter};
use crate::cli::output::Value;

impl From<JournalError> for DumpError {
    fn from(error: JournalError) -> Self {
        match &error {
            JournalError::Corrupt { position, .. } => {
                Self::File(Some(*position), format!("corrupt: {error}"))
            }
            JournalError::Io { .. } | JournalError::UnsupportedVersion { .. } => Self::file(&error),
        }
    }
}

/// Dumps the journal frame by frame, without the segment data that it holds.
pub(super) fn dump<W: Write>(fs: &dyn Fs, dump: &mut DumpWriter<'_, W>) -> Result<(), DumpError> {
    // Report a missing file as an error, not as an empty journal.
    fs.metadata(dump.file).map_err(DumpError::file)?;
    let file = dump.file;
    if !list(fs, file, &mut |listed| show(dump, listed))? {
        dump.remark("The journal has never been written to")?;
    }
    Ok(())
}

fn show<W: Write>(dump: &mut DumpWriter<'_, W>, listed: JournalItem<'_>) -> Result<(), DumpError> {
    match listed {
        JournalItem::Header(JournalHeader { is_open, generation, bytes_from, .. }) => {
            let fields = [
                ("open", Value::from(is_open)),
                ("generation", Value::from(format!("{generation:016x}"))),
                ("bytesFrom", Value::from(bytes_from)),
            ];
            dump.line("journal", &fields)?;
            if !is_open {
                dump.remark(
                    "The journal was closed by a clean shutdown, so its contents are obsolete",
                )?;
            }
        }
        JournalItem::Frame { position, head, is_live } => {
            let fields = [
                ("sequence", Value::from(head.sequence)),
                ("position", Value::from(position)),
                ("size", Value::from(head.bytes)),
                ("tail", Value::from(head.tail)),
                ("live", Value::from(is_live)),
            ];
            dump.line("frame", &fields)?;
        }
        JournalItem::Entry(entry, bytes) => {
            let kind = match entry.kind {
                EntryKind::Bytes => "bytes",
                EntryKind::DurableEnd => "durable-end",
                EntryKind::Invalidate => "invalidate",
                EntryKind::Create => "create",
            };
            let fields = [
                ("entry", Value::from(kind)),
                ("topic", Value::from(entry.topic)),
                ("partition", Value::from(entry.key.partition)),
                ("topicId", Value::from(entry.key.topic_id)),
                ("leaderEpoch", Value::from(LeaderEpoch::to_wire(entry.leader_epoch))),
                ("segment", Value::from(entry.segment_base)),
                ("position", Value::from(entry.position)),
                ("size", Value::from(bytes)),
                ("baseOffset", Value::from(entry.base_offset)),
                ("endOffset", Value::from(entry.end_offset)),
            ];
            dump.inner_line("journalEntry", &fields)?;
        }
    }
    Ok(())
}
