//! The temporary directory of `barnabas dev`, which is removed however the broker exits.
//!
//! A shell waits for a pipe from the broker to close, and then removes the directory. It has its own process group, so
//! it survives a SIGKILL to the broker's group. If the shell is killed too, the next `barnabas dev` removes the
//! directory. A running broker holds a lock on its directory, which protects it from that cleanup.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use protocol_codec::Uuid;

use crate::cli::failure::Failure;
use crate::cli::output::print_stderr;

const PREFIX: &str = "barnabas-dev-";

/// The log directory. It is created after the lock is taken, so a directory without it may belong to a starting broker.
/// Its name is distinctive, so that a directory of the user is never mistaken for an abandoned one.
const DATA: &str = "barnabas-temporary-data";

/// `command -p` finds `rm` even if the broker was started with an empty environment.
const CLEANUP_SCRIPT: &str = r#"read -r line; command -p rm -rf -- "$1""#;

/// A locked directory below `TMPDIR`. Dropping it removes it.
#[derive(Debug)]
pub(super) struct TemporaryDirectory {
    path: PathBuf,
    cleanup: Child,
    lock: Option<File>,
}

impl TemporaryDirectory {
    /// Removes the directories of killed brokers and creates a new one.
    pub(super) fn create() -> Result<Self, Failure> {
        // As in other programs, an empty TMPDIR counts as unset.
        let root = Some(std::env::temp_dir()).filter(|root| !root.as_os_str().is_empty());
        let root = std::path::absolute(root.unwrap_or_else(|| "/tmp".into()))?;
        let unusable = |error: io::Error| {
            Failure::new(format!(
                "cannot create a temporary directory in {}: {error}; set TMPDIR to a writable directory",
                root.display()
            ))
        };
        if root.to_str().is_none_or(|text| text.contains(',')) {
            return Err(unusable(io::Error::other("the path must be UTF-8 and have no comma")));
        }
        remove_abandoned(&root);
        let path = root.join(format!("{PREFIX}{}", storage::random_id::random_uuid()?));
        let cleanup = start_cleanup(&path).map_err(|error| {
            Failure::new(format!("cannot run /bin/sh, which removes the temporary data: {error}"))
        })?;
        let mut directory = Self { path, cleanup, lock: None };
        directory.lock = Some(create_locked(&directory.path).map_err(unusable)?);
        Ok(directory)
    }

    /// Returns the value for `log.dirs`.
    pub(super) fn data_dir(&self) -> PathBuf {
        self.path.join(DATA)
    }
}

impl Drop for TemporaryDirectory {
    fn drop(&mut self) {
        remove(&self.path);
        // This closes the pipe. Waiting ensures that no process outlives a clean shutdown.
        let _ = self.cleanup.wait();
        drop(self.lock.take());
    }
}

fn start_cleanup(path: &Path) -> io::Result<Child> {
    Command::new("/bin/sh")
        .args(["-c", CLEANUP_SCRIPT, "barnabas-dev-cleanup"])
        .arg(path)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .process_group(0)
        .spawn()
}

fn create_locked(path: &Path) -> io::Result<File> {
    DirBuilder::new().mode(0o700).create(path)?;
    let lock = File::open(path)?;
    lock.lock()?;
    fs::create_dir(path.join(DATA))?;
    Ok(lock)
}

/// Removes this user's directories whose broker is no longer running.
fn remove_abandoned(root: &Path) {
    let user = rustix::process::geteuid().as_raw();
    for entry in fs::read_dir(root).into_iter().flatten().flatten() {
        let path = entry.path();
        // A copy that the user has kept under another name, such as `barnabas-dev-ID.bak`, is not abandoned.
        let name = entry.file_name();
        let id = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
        // `DirEntry::metadata` does not follow symbolic links.
        let is_candidate = id.is_some_and(|id| id.parse::<Uuid>().is_ok())
            && entry.metadata().is_ok_and(|found| found.is_dir() && found.uid() == user)
            && path.join(DATA).is_dir();
        if is_candidate && File::open(&path).is_ok_and(|lock| lock.try_lock().is_ok()) {
            remove(&path);
        }
    }
}

fn remove(path: &Path) {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            print_stderr(&format!("cannot remove {}: {error}", path.display()));
        }
        _ => {}
    }
}
