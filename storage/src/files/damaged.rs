//! The files that keep damaged bytes after a repair, for a bounded time.
//!
//! A repair gives such a file the suffix `.damaged`. Once the repair is complete, [`expire`] appends the current time,
//! and deletes the file when that time is old enough. A repair that takes long therefore never loses its evidence.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};

use crate::clock_reading::ClockReading;
use crate::files::sealed_checksums::checksum_file;
use crate::fs::{Fs, OpenMode, WINDOW_BYTES, ensure_len, read_salvaged, write_all_at};

const DAMAGED_SUFFIX: &str = ".damaged";

/// The empty file in a partition directory whose log may lack records, because the journal was corrupt.
pub(crate) const JOURNAL_LOST_FILE: &str = "barnabas-journal-lost";

/// Returns whether `name` is a file that a repair has set aside.
pub(crate) fn is_set_aside(name: &str) -> bool {
    name.ends_with(DAMAGED_SUFFIX) || repaired_ms(name).is_some()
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
    let (dir, temporary) = (path.parent().unwrap_or(path), with_suffix(path, ".tmp"));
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

/// Deletes the files in `dir` that an earlier call has found at least `retention_ms` ago. Returns whether any remain.
pub(crate) fn expire(
    fs: &dyn Fs,
    dir: &Path,
    now: ClockReading,
    retention_ms: i64,
) -> io::Result<bool> {
    let entries = match fs.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        entries => entries?,
    };
    let mut has_remaining = false;
    for entry in entries.iter().filter(|entry| !entry.is_dir && is_set_aside(&entry.name)) {
        let path = dir.join(&entry.name);
        let repaired_ms = repaired_ms(&entry.name);
        // A time far in the future must not keep the file forever.
        let distance_ms = |ms: i64| now.age_ms(ms).max(ms.saturating_sub(now.latest_ms));
        if repaired_ms.map_or(0, distance_ms).max(0) >= retention_ms {
            tracing::info!(path = %path.display(), "Deleting a damaged file that has been repaired");
            fs.remove_file(&path)?;
            continue;
        }
        if repaired_ms.is_none() {
            fs.rename(&path, &with_suffix(&path, &format!("-{}", now.latest_ms)))?;
        }
        has_remaining = true;
    }
    Ok(has_remaining)
}

fn repaired_ms(name: &str) -> Option<i64> {
    name.rsplit_once(DAMAGED_SUFFIX)?.1.strip_prefix('-')?.parse().ok()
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
    fn the_retention_starts_when_the_repair_is_complete() {
        let fs = MemFs::new();
        let dir = Path::new("/logs");
        fs.create_dir_all(dir).unwrap();
        for name in ["0.log.cut-7", "0.log.cut-9"] {
            replace_file(&fs, &dir.join(name), b"x").unwrap();
        }
        set_aside(&fs, &dir.join("0.log.cut-7")).unwrap();
        let remaining =
            [5_000, 5_099, 5_100].map(|ms| expire(&fs, dir, ClockReading::from(ms), 100).unwrap());
        assert_eq!(remaining, [true, true, false]);
        let names: Vec<_> = fs.list(dir).unwrap().into_iter().map(|entry| entry.name).collect();
        assert_eq!(names, ["0.log.cut-9"]);
    }
}
