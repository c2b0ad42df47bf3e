//! The version of all of Barnabas's own formats in a log or metadata directory.
//!
//! The version is the end of the name of an empty file, such as `barnabas-format.v1`. It therefore cannot be torn, and
//! one listing checks it. A directory gets the file before any other file of Barnabas, except for its reserved ID. A
//! directory without the file is new or Kafka's, or has lost the file.
//!
//! Every directory starts with version 1, because the node does not know its cluster's feature level yet. A log directory
//! gets version 2 before its journal does.
//!
//! Builds from before the first release wrote the same file next to other formats. The first line of their
//! `barnabas-meta-copy` identifies them, because it ends with a checksum.

use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;

use super::meta_copy;
use crate::fs::{DirEntry, Fs, OpenMode};

/// The name of the file in a new directory.
pub(super) const FIRST_FORMAT_FILE: &str = "barnabas-format.v1";

/// The name of the file for the latest version that this release reads and writes.
pub(super) const FORMAT_FILE: &str = "barnabas-format.v2";

/// The names of the file for all versions that this release reads.
pub const FORMAT_FILES: [&str; 2] = [FIRST_FORMAT_FILE, FORMAT_FILE];

const FORMAT_FILE_PREFIX: &str = "barnabas-format.v";

/// A directory whose formats this release cannot read.
#[derive(Debug, Error)]
pub enum FormatVersionError {
    #[error(
        "{} was written by a newer release, because it has {found} instead of {FORMAT_FILE}. This release cannot read it, \
         and has changed nothing. Start the newer release again",
        dir.display()
    )]
    NewerRelease { dir: PathBuf, found: String },
    #[error(
        "{} was written by an earlier, unsupported build from before release 0.1.0. This release cannot read it, and has \
         changed nothing. Start that build again, and copy its data to a new cluster with `barnabas mirror`, \
         `barnabas export` and `barnabas schema copy`, as CHANGELOG.md describes",
        dir.display()
    )]
    EarlierBuild { dir: PathBuf },
}

/// Checks that this release can read `dir`, and changes nothing. A directory that cannot be listed is accepted, because
/// the caller reports that when it opens the directory.
///
/// # Errors
/// A newer release or an unsupported earlier build has written the directory.
pub fn check(fs: &dyn Fs, dir: &Path) -> Result<(), FormatVersionError> {
    fs.list(dir).map_or(Ok(()), |entries| check_listing(fs, dir, &entries))
}

/// Like [`check`], with the entries of `dir`.
pub(crate) fn check_listing(
    fs: &dyn Fs,
    dir: &Path,
    entries: &[DirEntry],
) -> Result<(), FormatVersionError> {
    check_version(dir, entries)?;
    let has_copy = entries.iter().any(|entry| entry.name == meta_copy::META_COPY_FILE);
    if has_copy && meta_copy::is_of_earlier_build(fs, dir) {
        return Err(FormatVersionError::EarlierBuild { dir: dir.to_owned() });
    }
    Ok(())
}

fn check_version(dir: &Path, entries: &[DirEntry]) -> Result<(), FormatVersionError> {
    // A folder with the prefix is a partition of a topic with such a name.
    let mut files = entries.iter().filter(|entry| !entry.is_dir).map(|entry| entry.name.as_str());
    match files.find(|name| name.starts_with(FORMAT_FILE_PREFIX) && !FORMAT_FILES.contains(name)) {
        Some(found) => {
            Err(FormatVersionError::NewerRelease { dir: dir.to_owned(), found: found.to_owned() })
        }
        None => Ok(()),
    }
}

/// Records the first version in `dir`, which has passed [`check`]. The caller must fsync `dir` before it writes other files.
///
/// # Errors
/// The file cannot be created.
pub fn create(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
    fs.open(&dir.join(FIRST_FORMAT_FILE), OpenMode::Create).map(drop)
}

/// Durably records the latest version in a formatted `dir`, so that earlier releases reject it.
pub(crate) fn upgrade(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
    let latest = dir.join(FORMAT_FILE);
    if !fs.exists(&latest)? {
        fs.rename(&dir.join(FIRST_FORMAT_FILE), &latest)?;
    }
    // An earlier attempt may have ended between the rename and this fsync.
    fs.sync_dir(dir)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::fs::{Fault, FaultRule, FaultyFs, MemFs, Op};

    /// A name that ends with a slash is a folder.
    fn check_names(names: &str) -> Result<(), FormatVersionError> {
        let entry = |name: &str| DirEntry {
            name: name.trim_end_matches('/').to_owned(),
            is_dir: name.ends_with('/'),
        };
        check_version(Path::new("/a"), &names.split(' ').map(entry).collect::<Vec<_>>())
    }

    #[test]
    fn accepts_new_directories_and_those_of_kafka_and_of_this_release() {
        for names in [
            ".lock barnabas-directory-id",
            "meta.properties barnabas-directory-id",
            "meta.properties barnabas-meta-copy barnabas-journal",
            "meta.properties __cluster_metadata-0/ barnabas-journal-0/ barnabas-format.v3-0/",
            "meta.properties barnabas-format.v1 barnabas-journal __cluster_metadata-1/",
            "meta.properties barnabas-format.v2 barnabas-journal",
            "meta.properties barnabas-format.v1 barnabas-format.v2",
        ] {
            assert!(check_names(names).is_ok(), "{names}");
        }
    }

    #[test]
    fn a_repeated_upgrade_fsyncs_the_directory() {
        let fs = FaultyFs::new(Arc::new(MemFs::new()));
        let dir = Path::new("/");
        create(&fs, dir).unwrap();
        fs.add(FaultRule::next(Op::SyncDir, 1, Fault::NoDescriptor));
        upgrade(&fs, dir).unwrap_err();
        upgrade(&fs, dir).unwrap();
        assert_eq!([Op::Rename, Op::SyncDir].map(|op| fs.count(op)), [1, 2]);
    }

    #[test]
    fn rejects_newer_releases() {
        for names in ["barnabas-format.v3", "meta.properties barnabas-format.v2 barnabas-format.v3"]
        {
            assert!(check_names(names).is_err(), "{names}");
        }
    }
}
