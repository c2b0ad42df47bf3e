//! The small files of a log directory and of a partition's: their names, their bytes, and how they are
//! read without being trusted. `docs/FILES.md` has all files on one page.

pub mod checkpoint;
pub mod clean_shutdown;
pub mod dir_lock;
pub(crate) mod fields;
pub mod meta_properties;
pub(crate) mod names;
pub mod partition_metadata;
pub mod running_marker;
pub mod sealed_sums;
