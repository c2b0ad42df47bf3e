//! The files that keep damaged or truncated bytes, for a bounded time.
//!
//! A repair gives such a file the suffix `.damaged`, and a truncation names it `<segment>.log.cut-<position>`.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};

use crate::clock_reading::ClockReading;
use crate::files::if_exists;
use crate::files::sealed_checksums::checksum_file;
use crate::fs::{Fs, OpenMode, WINDOW_BYTES, ensure_len, read_salvaged, write_all_at};

const DAMAGED_SUFFIX: &str = ".damaged";

/// The empty file in a partition directory whose log may lack records, because the journal was corrupt.
pub(crate) const JOURNAL_LOST_FILE: &str = "barnabas-journal-lost";

/// The part of the name of a file with truncated bytes between the base offset and the position.
pub(crate) const CUT_INFIX: &str = ".log.cut-";

/// Returns whether `name` is a file that a repair has set aside.
pub(crate) fn is_damaged(name: &str) -> bool {
    name.ends_with(DAMAGED_SUFFIX)
}

/// Returns whether `name` is a file that a repair or a truncation has set aside.
pub(crate) fn is_set_aside(name: &str) -> bool {
    is_damaged(name) || name.contains(CUT_INFIX)
}

/// Renames a file so that it is no longer used, and returns the new path. The caller fsyncs the directory.
pub(crate) fn set_aside(fs: &dyn Fs, path: &Path) -> io::Result<PathBuf> {
    let renamed = with_suffix(path, DAMAGED_SUFFIX);
    fs.rename(path, &renamed).map(|()| renamed)
}

/// Replaces a file that has bad blocks with a durable copy, which has zeros in their place. Overwriting them could fail,
/// because the disk may have no spare sector, and a partial write reads the block first.
///
/// # Errors
/// `StorageFull` if the copy would take more than half of the free space, or any other I/O error.
pub(crate) fn remove_bad_blocks(fs: &dyn Fs, path: &Path) -> io::Result<()> {
    match checksum_file(fs, path) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            tracing::warn!(path = %path.display(), %error, "Copying a file without its bad blocks");
        }
        checked => return checked.map(drop),
    }
    let dir = path.parent().unwrap_or(path);
    let temporary = with_suffix(path, ".tmp");
    let original = fs.open(path, OpenMode::Read)?;
    let len = original.len()?;
    if len > fs.space(dir)?.usable / 2 {
        return Err(io::ErrorKind::StorageFull.into());
    }
    let copy = fs.open(&temporary, OpenMode::Create)?;
    let mut buffer = vec![0; WINDOW_BYTES];
    for position in (0..len).step_by(WINDOW_BYTES) {
        let read = read_salvaged(&*original, &mut buffer, position)?;
        write_all_at(&*copy, &mut [IoSlice::new(&buffer[..read])], position)?;
        copy.write_back()?;
    }
    ensure_len(&*copy, len)?;
    copy.sync_data()?;
    fs.rename(&temporary, path)?;
    fs.sync_dir(dir)
}

/// Deletes the entries of `dir` that `select` accepts, if they were set aside at least `retention_ms` ago. Returns whether
/// any of them remain.
pub(crate) fn expire(
    fs: &dyn Fs,
    dir: &Path,
    select: &dyn Fn(&str) -> bool,
    now: ClockReading,
    retention_ms: i64,
) -> io::Result<bool> {
    let entries = if_exists(fs.list(dir))?.unwrap_or_default();
    let mut has_remaining = false;
    for entry in entries.iter().filter(|entry| select(&entry.name)) {
        let path = dir.join(&entry.name);
        if now.age_ms(fs.metadata(&path)?.changed_ms).max(0) < retention_ms {
            has_remaining = true;
            continue;
        }
        tracing::info!(path = %path.display(), "Deleting data that was set aside");
        if entry.is_dir { fs.remove_dir_all(&path)? } else { fs.remove_file(&path)? }
    }
    Ok(has_remaining)
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::{MemFs, replace_file};

    #[test]
    fn only_the_files_that_were_set_aside_expire() {
        let fs = MemFs::new();
        let dir = Path::new("/logs");
        fs.create_dir_all(dir).unwrap();
        for name in ["0.log", "0.log.cut-7", "9.log.damaged"] {
            replace_file(&fs, &dir.join(name), b"x").unwrap();
        }
        let expire_at = |ms| expire(&fs, dir, &is_set_aside, ClockReading::from(ms), 100);
        assert_eq!([99, 100].map(|ms| expire_at(ms).unwrap()), [true, false]);
        let names: Vec<_> = fs.list(dir).unwrap().into_iter().map(|entry| entry.name).collect();
        assert_eq!(names, ["0.log"]);
    }
}
