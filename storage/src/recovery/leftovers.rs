//! Cleans up temporary files in a partition directory and completes interrupted segment swaps before the log is loaded,
//! like Kafka's `LogLoader`. `partition_dir/swap.rs` performs the swaps.
//!
//! | file | action |
//! |---|---|
//! | `.deleted`, `.tmp` | deleted |
//! | `.cleaned` | deleted, with every `.swap` of the same or a later segment, which is incomplete |
//! | a `.swap` that is not a segment file | the log fails to open |
//! | any other `.swap` | the segments that it replaces are deleted, then it is renamed |
//! | `.log.tail` | renamed if no earlier segment exists, and otherwise deleted (`partition_dir/split.rs`) |
//! | an index without a segment | deleted, unless it lies between two segments and so reveals a lost one |
//!
//! Every step can be interrupted and repeated.

use protocol_codec::Offset;

use super::{LogLoader, OpenLogError, file_names, io_error, segment_bases};
use crate::data_dirs::reserve::retry_with_reserve;
use crate::files::names::{
    CLEANED_SUFFIX, DELETED_SUFFIX, LOG_SUFFIX, SWAP_SUFFIX, TAIL_SUFFIX, base_offset,
};
use crate::files::sealed_checksums::segment_of;
use crate::segment::reader::BatchReader;

impl LogLoader<'_> {
    /// Cleans up the directory, which has the files `names`, and returns the sorted names of the remaining ones.
    pub(super) fn clean_up(&self, mut names: Vec<String>) -> Result<Vec<String>, OpenLogError> {
        let is_unknown = |name: &&String| {
            name.ends_with(SWAP_SUFFIX) && staged_segment(name, SWAP_SUFFIX).is_none()
        };
        if let Some(unknown) = names.iter().find(is_unknown) {
            return Err(OpenLogError::UnfinishedCompaction { path: self.path.join(unknown) });
        }
        // A swap file is incomplete while `.cleaned` files remain next to it. It is deleted first, because it would look
        // complete without them.
        let first_cleaned =
            names.iter().filter_map(|name| staged_segment(name, CLEANED_SUFFIX)).min();
        let is_incomplete = |name: &str| {
            first_cleaned.is_some() && staged_segment(name, SWAP_SUFFIX) >= first_cleaned
        };
        if self.remove_files(&mut names, is_incomplete)? {
            self.sync_names()?;
        }
        self.remove_files(&mut names, is_unfinished)?;
        if names.iter().any(|name| name.ends_with(SWAP_SUFFIX)) {
            names = self.finish_swap(names)?;
        }
        if names.iter().any(|name| name.ends_with(TAIL_SUFFIX)) {
            names = self.finish_split(&names)?;
        }
        let bases = segment_bases(&names);
        let inside = bases.first().copied()..bases.last().copied();
        self.remove_files(&mut names, |name| {
            is_orphan(name, &bases) && !inside.contains(&segment_of(name))
        })?;
        Ok(names)
    }

    /// Removes the selected files from the disk and from `names`, and returns whether there were any.
    fn remove_files(
        &self,
        names: &mut Vec<String>,
        select: impl Fn(&str) -> bool,
    ) -> Result<bool, OpenLogError> {
        let before = names.len();
        for name in names.extract_if(.., |name| select(name)) {
            let path = self.path.join(name);
            self.fs.remove_file(&path).map_err(io_error(&path))?;
        }
        Ok(names.len() < before)
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), OpenLogError> {
        let from = self.path.join(from);
        retry_with_reserve(self.fs, self.log_dir, || self.fs.rename(&from, &self.path.join(to)))
            .map_err(io_error(&from))
    }

    /// Replaces the old segments with the swap files. Returns the resulting file names.
    fn finish_swap(&self, mut names: Vec<String>) -> Result<Vec<String>, OpenLogError> {
        let mut replaced = Vec::new();
        for name in &names {
            let log = name.strip_suffix(SWAP_SUFFIX);
            let Some(base) = log.and_then(|log| base_offset(log, LOG_SUFFIX)) else { continue };
            let next_offset = self.next_offset_of_swap(name, base)?;
            tracing::info!(
                dir = %self.path.display(), swap = name.as_str(), next_offset = next_offset.0,
                "Found log file from interrupted swap operation: completing the swap"
            );
            replaced.push(base..next_offset);
        }
        let is_replaced = |base| replaced.iter().any(|it| it.start == base || it.contains(&base));
        let bases = segment_bases(&names);
        // Without the swap file, the index of a deleted segment would look like that of a lost one.
        self.remove_files(&mut names, |name| {
            segment_of(name).is_some_and(is_replaced) || is_orphan(name, &bases)
        })?;
        // A replaced segment must not reappear next to its replacement after a crash.
        self.sync_names()?;
        for swap in &names {
            if let Some(name) = swap.strip_suffix(SWAP_SUFFIX) {
                self.rename(swap, name)?;
            }
        }
        self.sync_names()?;
        file_names(self.fs, self.path).map_err(io_error(self.path))
    }

    /// Completes or undoes the deletion of a part of the first segment. Returns the resulting file names.
    fn finish_split(&self, names: &[String]) -> Result<Vec<String>, OpenLogError> {
        let first = names.iter().find_map(|name| base_offset(name, LOG_SUFFIX));
        for name in names {
            let Some(base) = base_offset(name, TAIL_SUFFIX) else { continue };
            if first.is_some_and(|first| first <= base) {
                let path = self.path.join(name);
                self.fs.remove_file(&path).map_err(io_error(&path))?;
            } else {
                self.rename(name, &format!("{base:020}{LOG_SUFFIX}"))?;
            }
        }
        self.sync_names()?;
        file_names(self.fs, self.path).map_err(io_error(self.path))
    }

    /// Returns the offset after the last batch of the `.log.swap` file `name`.
    fn next_offset_of_swap(&self, name: &str, base: Offset) -> Result<Offset, OpenLogError> {
        let path = self.path.join(name);
        let mut reader = BatchReader::open(self.fs, &path).map_err(io_error(&path))?;
        let mut next_offset = base;
        while let Some(batch) =
            reader.next_header().map_err(|it| it.at(&path, reader.position()))?
        {
            next_offset = Offset(batch.header.next_offset());
        }
        Ok(next_offset)
    }
}

fn is_unfinished(name: &str) -> bool {
    [DELETED_SUFFIX, CLEANED_SUFFIX, ".tmp"].iter().any(|suffix| name.ends_with(suffix))
}

/// Returns the base offset of a segment file whose name has the extra suffix `added`.
fn staged_segment(name: &str, added: &str) -> Option<Offset> {
    segment_of(name.strip_suffix(added)?)
}

/// Returns whether `name` is an index of none of the segments with the sorted `bases`.
pub(super) fn is_orphan(name: &str, bases: &[Offset]) -> bool {
    segment_of(name).is_some_and(|base| bases.binary_search(&base).is_err())
}
