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

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use protocol_codec::Offset;

use super::OpenLogError;
use crate::data_dirs::log_dir::LogDir;
use crate::data_dirs::reserve::retry_with_reserve;
use crate::files::names::{
    CLEANED_SUFFIX, DELETED_SUFFIX, LOG_SUFFIX, OFFSET_INDEX_SUFFIX, SEGMENT_SUFFIXES, SWAP_SUFFIX,
    TAIL_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX, base_offset,
};
use crate::fs::Fs;
use crate::segment::reader::BatchReader;

/// Returns the sorted names of the files in `dir`.
pub(crate) fn file_names(fs: &dyn Fs, dir: &Path) -> Result<Vec<String>, OpenLogError> {
    let failed = |source| OpenLogError::Io { path: dir.to_owned(), source };
    let entries = fs.list(dir).map_err(failed)?;
    Ok(entries.into_iter().filter(|entry| !entry.is_dir).map(|entry| entry.name).collect())
}

/// Cleans up `dir`, which has the files `names`, and returns the sorted names of the remaining ones.
pub(crate) fn clean_up(
    fs: &dyn Fs,
    log_dir: &LogDir,
    dir: &Path,
    names: Vec<String>,
) -> Result<Vec<String>, OpenLogError> {
    let cleanup = DirCleanup { fs, log_dir, dir };
    let is_unknown =
        |name: &&String| name.ends_with(SWAP_SUFFIX) && segment_of(name, SWAP_SUFFIX).is_none();
    if let Some(unknown) = names.iter().find(is_unknown) {
        return Err(OpenLogError::UnfinishedCompaction { path: dir.join(unknown) });
    }
    let (temporary, mut names): (Vec<String>, Vec<String>) =
        names.into_iter().partition(|name| is_unfinished(name));
    // A swap file is incomplete while `.cleaned` files remain next to it.
    let first_cleaned = temporary.iter().filter_map(|name| segment_of(name, CLEANED_SUFFIX)).min();
    let (invalid, kept): (Vec<String>, Vec<String>) = names.into_iter().partition(|name| {
        let swap = segment_of(name, SWAP_SUFFIX);
        swap.zip(first_cleaned).is_some_and(|(swap, cleaned)| swap >= cleaned)
    });
    names = kept;
    // Delete the swap files first: without the `.cleaned` files they would look complete.
    cleanup.remove(&invalid)?;
    if !invalid.is_empty() {
        cleanup.sync()?;
    }
    cleanup.remove(&temporary)?;
    if names.iter().any(|name| name.ends_with(SWAP_SUFFIX)) {
        names = cleanup.finish_swap(&names)?;
    }
    if names.iter().any(|name| name.ends_with(TAIL_SUFFIX)) {
        names = cleanup.finish_split(&names)?;
    }
    let bases = || names.iter().filter_map(|name| base_offset(name, LOG_SUFFIX));
    let inside = bases().next()..bases().next_back();
    let is_leftover =
        |name: &String| is_orphan(name, &names) && !inside.contains(&any_base_offset(name));
    let (orphans, names): (Vec<String>, Vec<String>) = names.iter().cloned().partition(is_leftover);
    cleanup.remove(&orphans)?;
    Ok(names)
}

/// A partition directory being cleaned up.
struct DirCleanup<'a> {
    fs: &'a dyn Fs,
    log_dir: &'a LogDir,
    dir: &'a Path,
}

impl DirCleanup<'_> {
    fn failed(&self, path: &Path, source: io::Error) -> OpenLogError {
        OpenLogError::Io { path: path.to_owned(), source }
    }

    fn remove(&self, names: &[String]) -> Result<(), OpenLogError> {
        for name in names {
            let path = self.dir.join(name);
            self.fs.remove_file(&path).map_err(|error| self.failed(&path, error))?;
        }
        Ok(())
    }

    fn sync(&self) -> Result<(), OpenLogError> {
        self.fs.sync_dir(self.dir).map_err(|error| self.failed(self.dir, error))
    }

    /// Replaces the old segments with the swap files. Returns the resulting file names.
    fn finish_swap(&self, names: &[String]) -> Result<Vec<String>, OpenLogError> {
        let swaps: Vec<_> =
            names.iter().filter_map(|name| Some((name, name.strip_suffix(SWAP_SUFFIX)?))).collect();
        let mut replaced = BTreeSet::new();
        for (name, log) in &swaps {
            let Some(base) = base_offset(log, LOG_SUFFIX) else { continue };
            let next_offset = self.next_offset_of_swap(base)?;
            tracing::info!(
                dir = %self.dir.display(), swap = name.as_str(), next_offset = next_offset.0,
                "Found log file from interrupted swap operation: completing the swap"
            );
            let bases = names.iter().filter_map(|name| any_base_offset(name));
            replaced.extend(bases.filter(|at| *at == base || (base..next_offset).contains(at)));
        }
        // Without the swap file, the index of a deleted segment would look like that of a lost one.
        let is_old = |name: &&String| {
            any_base_offset(name).is_some_and(|base| replaced.contains(&base))
                || is_orphan(name, names)
        };
        let old: Vec<String> = names.iter().filter(is_old).cloned().collect();
        self.remove(&old)?;
        // A replaced segment must not reappear next to its replacement after a crash.
        self.sync()?;
        for (swap, name) in &swaps {
            let from = self.dir.join(swap);
            let to = self.dir.join(name);
            retry_with_reserve(self.fs, self.log_dir, || self.fs.rename(&from, &to))
                .map_err(|error| self.failed(&from, error))?;
        }
        self.sync()?;
        file_names(self.fs, self.dir)
    }

    /// Completes or undoes the deletion of a part of the first segment. Returns the resulting file names.
    fn finish_split(&self, names: &[String]) -> Result<Vec<String>, OpenLogError> {
        let first = names.iter().find_map(|name| base_offset(name, LOG_SUFFIX));
        for name in names {
            let Some(base) = base_offset(name, TAIL_SUFFIX) else { continue };
            let from = self.dir.join(name);
            let to = self.dir.join(format!("{base:020}{LOG_SUFFIX}"));
            let finished = if first.is_some_and(|first| first <= base) {
                self.fs.remove_file(&from)
            } else {
                retry_with_reserve(self.fs, self.log_dir, || self.fs.rename(&from, &to))
            };
            finished.map_err(|error| self.failed(&from, error))?;
        }
        self.sync()?;
        file_names(self.fs, self.dir)
    }

    /// Returns the offset after the last batch of a `.log.swap` file.
    fn next_offset_of_swap(&self, base: Offset) -> Result<Offset, OpenLogError> {
        let path = self.dir.join(format!("{base:020}{LOG_SUFFIX}{SWAP_SUFFIX}"));
        let mut reader = BatchReader::open(self.fs, &path).map_err(|it| self.failed(&path, it))?;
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
fn segment_of(name: &str, added: &str) -> Option<Offset> {
    any_base_offset(name.strip_suffix(added)?)
}

/// Returns the base offset of any segment file.
fn any_base_offset(name: &str) -> Option<Offset> {
    SEGMENT_SUFFIXES.iter().find_map(|suffix| base_offset(name, suffix))
}

/// Returns whether `name` is an index without a segment. `names` must be sorted.
fn is_orphan(name: &str, names: &[String]) -> bool {
    [OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX]
        .iter()
        .filter_map(|suffix| base_offset(name, suffix))
        .any(|base| names.binary_search(&format!("{base:020}{LOG_SUFFIX}")).is_err())
}
