//! Copies of data directories and buckets.

use std::path::Path;
use std::process::Command;

use crate::tool::output_of;

/// Copies the contents of the directory `from` into `to`, with their modification times, like `rsync -a from/ to`.
///
/// A running node renames and deletes files, so a file that disappears during the copy is left out.
///
/// # Panics
/// If `from` is not a directory, or the copy fails for another reason.
pub fn copy(from: &Path, to: &Path) {
    assert!(from.is_dir(), "{} is not a directory", from.display());
    let contents = from.join(".");
    let mut cp = Command::new("cp");
    let output = output_of(cp.env("LC_ALL", "C").arg("-a").arg(&contents).arg(to), "");
    let has_disappeared = |line: &str| {
        line.contains(&*contents.to_string_lossy()) && line.ends_with("No such file or directory")
    };
    if output.stderr.is_empty() || !output.stderr.lines().all(has_disappeared) {
        let _ = output.ok();
    }
}
