//! Dumps the journal's frames and entries.

use std::io::Write;

use protocol_codec::LeaderEpoch;
use storage::JournalError;
use storage::fs::Fs;
use storage::journal::listing::{JournalItem, list};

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
        JournalItem::Header { is_open, generation, bytes_from } => {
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
        JournalItem::Frame { position, sequence, tail, bytes, is_live } => {
            let fields = [
                ("sequence", Value::from(sequence)),
                ("position", Value::from(position)),
                ("size", Value::from(bytes)),
                ("tail", Value::from(tail)),
                ("live", Value::from(is_live)),
            ];
            dump.line("frame", &fields)?;
        }
        JournalItem::Entry {
            kind,
            topic,
            partition,
            topic_id,
            leader_epoch,
            segment_base,
            position,
            bytes,
            base_offset,
            end_offset,
        } => {
            let fields = [
                ("entry", Value::from(kind)),
                ("topic", Value::from(topic)),
                ("partition", Value::from(partition)),
                ("topicId", Value::from(topic_id)),
                ("leaderEpoch", Value::from(LeaderEpoch::to_wire(leader_epoch))),
                ("segment", Value::from(segment_base)),
                ("position", Value::from(position)),
                ("size", Value::from(bytes)),
                ("baseOffset", Value::from(base_offset)),
                ("endOffset", Value::from(end_offset)),
            ];
            dump.inner_line("journalEntry", &fields)?;
        }
    }
    Ok(())
}
