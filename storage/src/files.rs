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

pub use storage_fs::dir_lock;
