//! Detects that Kafka has run on a directory after the import, which makes the Barnabas metadata stale.
//!
//! The file `taken-over` in the Barnabas metadata folder lists Kafka's metadata files at the time of the import:
//!
//! ```text
//! taken-over 1
//! 00000000000000000000.log 104857
//! crc 76543210
//! ```
//!
//! Each line in the [`Envelope`] has a name and a size. A running Kafka appends to its metadata log twice a second, so
//! every run is detected. If Kafka's metadata folder has been deleted or the file is damaged, the check passes.

use std::fmt::Write as _;
use std::io;
use std::path::{Path, PathBuf};

use storage::data_dirs::{KAFKA_METADATA_FOLDER, METADATA_FOLDER};
use storage::files::envelope::{Envelope, FileError};
use storage::fs::Fs;

pub(super) const FINGERPRINT_FILE: &str = "taken-over";

pub(super) const FORMAT: Envelope =
    Envelope { name: FINGERPRINT_FILE, version: 1, bytes_max: 16 << 20 };
const SUFFIXES: [&str; 2] = [".log", ".checkpoint"];

/// The reason that a node must not start on imported data.
#[derive(Debug, thiserror::Error)]
pub enum FingerprintError {
    #[error(
        "Kafka has run on {} since the import, so the Barnabas metadata is stale: delete {} and \
         import again, or keep using Kafka", .0.display(),
        .0.join(METADATA_FOLDER).display()
    )]
    KafkaHasRun(PathBuf),
    #[error("{} has format {found}, written by a newer release; this one reads format 1", path.display())]
    NewerFormat { path: PathBuf, found: u32 },
    #[error("cannot read {}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
}

/// Returns the body of the file for the current state of Kafka's metadata.
pub(super) fn describe(fs: &dyn Fs, metadata_dir: &Path) -> io::Result<String> {
    let kafka_dir = metadata_dir.join(KAFKA_METADATA_FOLDER);
    let mut text = String::new();
    // An older Kafka creates this folder only at its first startup.
    let entries = if fs.exists(&kafka_dir)? { fs.list(&kafka_dir)? } else { Vec::new() };
    for entry in entries {
        if SUFFIXES.iter().any(|suffix| entry.name.ends_with(suffix)) {
            let size = fs.metadata(&kafka_dir.join(&entry.name))?.len;
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{} {size}", entry.name);
        }
    }
    Ok(text)
}

/// Checks that Kafka's metadata is unchanged since the import. Succeeds if there was no import.
///
/// # Errors
/// Kafka has run, or the file is unreadable or has a newer format.
pub fn check(fs: &dyn Fs, metadata_dir: &Path) -> Result<(), FingerprintError> {
    let path = metadata_dir.join(METADATA_FOLDER).join(FINGERPRINT_FILE);
    let io = |source| FingerprintError::Io { path: path.clone(), source };
    let recorded = match FORMAT.read(fs, &path) {
        Ok(Some(recorded)) => recorded,
        Ok(None) => return Ok(()),
        Err(FileError::Io(error)) => return Err(io(error)),
        Err(FileError::Newer { version, .. }) => {
            return Err(FingerprintError::NewerFormat { found: version, path });
        }
        Err(FileError::Corrupt(_)) => {
            tracing::warn!(
                path = %path.display(),
                "Ignoring a damaged file, so this node cannot detect whether Kafka has run since the import. \
                 Delete the file to stop this warning"
            );
            return Ok(());
        }
    };
    if !fs.exists(&metadata_dir.join(KAFKA_METADATA_FOLDER)).map_err(io)? {
        return Ok(());
    }
    if describe(fs, metadata_dir).map_err(io)? == recorded {
        Ok(())
    } else {
        Err(FingerprintError::KafkaHasRun(metadata_dir.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use storage::fs::{MemFs, OpenMode};

    use super::*;

    const LOG: &str = "/d/__cluster_metadata-0/00000000000000000000.log";

    fn write(fs: &MemFs, path: &str, bytes: &[u8]) {
        let path = Path::new(path);
        fs.create_dir_all(path.parent().unwrap()).unwrap();
        let file = fs.open(path, OpenMode::Create).unwrap();
        file.set_len(0).unwrap();
        let parts = &mut [io::IoSlice::new(bytes)];
        storage::fs::write_all_at(&*file, parts, 0).unwrap();
    }

    fn imported() -> MemFs {
        let fs = MemFs::new();
        write(&fs, LOG, b"records");
        write(&fs, "/d/__cluster_metadata-0/quorum-state", b"{}");
        let text = describe(&fs, Path::new("/d")).unwrap();
        let file = FORMAT.wrap(text);
        assert!(file.starts_with(b"taken-over 1\n00000000000000000000.log 7\ncrc "));
        write(&fs, "/d/__cluster_metadata-1/taken-over", &file);
        fs
    }

    #[test]
    fn unchanged_metadata_log_passes() {
        let fs = imported();
        write(&fs, "/d/__cluster_metadata-0/quorum-state", b"{ }");
        check(&fs, Path::new("/d")).unwrap();
        check(&MemFs::new(), Path::new("/never-taken-over")).unwrap();
    }

    #[test]
    fn detects_a_grown_metadata_log() {
        let fs = imported();
        write(&fs, LOG, b"records and more");
        let message = check(&fs, Path::new("/d")).unwrap_err().to_string();
        assert!(message.contains("Kafka has run on /d since"), "{message}");
        assert!(message.contains("delete /d/__cluster_metadata-1"), "{message}");
        fs.remove_dir_all(Path::new("/d/__cluster_metadata-0")).unwrap();
        check(&fs, Path::new("/d")).unwrap();
    }

    #[test]
    fn damage_is_not_mistaken_for_a_run_of_kafka_or_a_newer_format() {
        let fs = imported();
        let good = FORMAT.wrap(describe(&fs, Path::new("/d")).unwrap());
        for at in 0..good.len() {
            let mut flipped = good.clone();
            flipped[at] ^= 2;
            for damaged in [&flipped[..], &good[..at]] {
                write(&fs, "/d/__cluster_metadata-1/taken-over", damaged);
                check(&fs, Path::new("/d")).unwrap();
            }
        }
    }

    #[test]
    fn rejects_a_newer_format() {
        let fs = imported();
        write(
            &fs,
            "/d/__cluster_metadata-1/taken-over",
            &Envelope { version: 2, ..FORMAT }.wrap(""),
        );
        let error = check(&fs, Path::new("/d"));
        assert!(matches!(error, Err(FingerprintError::NewerFormat { .. })), "{error:?}");
    }
}
