//! Keeps the other users of a machine from reading the records. The group may read them, for example for a backup.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

pub(crate) const FILE_MODE: u32 = 0o640;
pub(crate) const DIRECTORY_MODE: u32 = 0o750;

const OTHERS: u32 = 0o007;

/// The bit of a directory that all users share, such as `/tmp`.
const STICKY: u32 = 0o1000;

/// Closes a data directory to other users. An operator, Kafka or an earlier release may have created it and its files.
///
/// # Errors
/// Some files may remain readable.
pub fn close_to_others(dir: &Path) -> io::Result<()> {
    if fs::metadata(dir)?.permissions().mode() & STICKY != 0 {
        return Err(io::Error::other("all users share it, and its files may be readable"));
    }
    match close(dir) {
        // The root of a volume can belong to another user.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            let results: Vec<_> = fs::read_dir(dir)?.map(|entry| close(&entry?.path())).collect();
            results.into_iter().collect()
        }
        result => result,
    }
}

fn close(path: &Path) -> io::Result<()> {
    let mode = fs::metadata(path)?.permissions().mode();
    if mode & OTHERS == 0 {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closes_a_directory_unless_all_users_share_it() {
        for (before, after) in [(0o755, 0o750), (0o2777, 0o2770), (0o700, 0o700), (0o1777, 0o1777)]
        {
            let dir = tempfile::tempdir().unwrap();
            fs::set_permissions(&dir, Permissions::from_mode(before)).unwrap();
            assert_eq!(close_to_others(dir.path()).is_ok(), after & OTHERS == 0);
            assert_eq!(fs::metadata(&dir).unwrap().permissions().mode() & 0o7777, after);
        }
    }
}
