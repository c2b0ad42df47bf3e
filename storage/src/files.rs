//! Names, formats and defensive parsers of the small files in log and partition directories. See
//! `docs/reference/file-formats.md` for an overview.

pub mod checkpoint;
pub mod clean_shutdown;
pub(crate) mod damaged;
pub mod envelope;
pub mod meta_properties;
pub(crate) mod names;
pub mod partition_metadata;
pub mod running_marker;
pub mod sealed_checksums;

use std::io;

pub use storage_fs::dir_lock;

/// Turns the error for a missing file into `None`.
pub(crate) fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Returns whether `error` is EMFILE or ENFILE.
pub(crate) fn is_out_of_descriptors(error: &io::Error) -> bool {
    let errno = rustix::io::Errno::from_io_error(error);
    matches!(errno, Some(rustix::io::Errno::MFILE | rustix::io::Errno::NFILE))
}
