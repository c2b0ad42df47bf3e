//! The folder `damaged`, which keeps the files that a repair has replaced.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

use super::files::{io, sync_dir};
use super::reserve;
use crate::raft::store::StoreError;

pub(super) const DAMAGED: &str = "damaged";
const RETENTION: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Durably moves the entries of the store's directory `dir` that `select` accepts into the folder. They replace the
/// files of an earlier repair. On a full disk they are deleted instead, because the repair needs their space.
pub(super) fn set_aside(dir: &Path, select: &dyn Fn(&str) -> bool) -> Result<(), StoreError> {
    let folder = dir.join(DAMAGED);
    let keeps = reserve::has_space(dir, 0, false);
    for name in super::files::names(dir)?.iter().filter(|name| select(name)) {
        let from = dir.join(name);
        let to = folder.join(name);
        let moved = remove(&to).and_then(|()| {
            if keeps {
                fs::create_dir_all(&folder).and_then(|()| fs::rename(&from, &to))
            } else {
                remove(&from)
            }
        });
        moved.map_err(io("set aside", &from))?;
    }
    sync_dir(dir)
}

/// Deletes the folder if its last repair is older than the retention.
pub(super) fn expire(dir: &Path) {
    let folder = dir.join(DAMAGED);
    let changed = fs::metadata(&folder).and_then(|folder| folder.modified());
    if changed.is_ok_and(|changed| changed.elapsed().is_ok_and(|age| age > RETENTION))
        && let Err(error) = remove(&folder)
    {
        tracing::warn!(path = %folder.display(), %error, "Failed to delete damaged metadata files");
    }
}

fn remove(path: &Path) -> io::Result<()> {
    match if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) } {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
