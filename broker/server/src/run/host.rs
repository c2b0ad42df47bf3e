//! The disks and the object store of a node, which the simulation replaces.

use std::fmt::Debug;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use broker_bucket::{Bucket, BucketError};
use broker_config::bucket::BucketConfig;
use controller::raft::sled_store::SledStore;
use controller::raft::store::{RaftStore, StoreError};
use storage::data_dirs::METADATA_FOLDER;
use storage::files::checkpoint::offsets::RECOVERY_POINT_CHECKPOINT;
use storage::files::running_marker;
use storage::fs::{Fs, RealFs};
use storage::journal::JOURNAL_FILE;

/// Provides everything in which a node stores data.
pub trait Host: Debug + Send + Sync {
    /// Returns the file system of the log directories and the metadata directory.
    fn fs(&self) -> Arc<dyn Fs>;

    /// Opens or creates the Raft store in `metadata_dir`.
    ///
    /// # Errors
    /// The store is corrupt or cannot be accessed.
    fn open_raft_store(&self, metadata_dir: &Path) -> Result<Box<dyn RaftStore>, StoreError>;

    /// See [`SledStore::set_aside`].
    fn set_raft_store_aside(&self, metadata_dir: &Path) -> Result<(), StoreError>;

    /// Returns whether the files were restored from a backup. A host without real files has no copies of them.
    fn is_restored(&self, _metadata_dir: &Path, _log_dirs: &[PathBuf]) -> bool {
        false
    }

    /// Returns whether the disk lacks the inode or the space for the file that the Raft store writes when it opens.
    fn is_too_full_for_raft_store(&self, _metadata_dir: &Path) -> bool {
        false
    }

    /// See [`storage::privacy::close_to_others`]. A host without real files has no other users.
    fn close_to_others(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }

    /// Returns the bucket of tiered storage, without sending a request.
    ///
    /// # Errors
    /// The config is invalid.
    fn open_bucket(&self, config: &BucketConfig) -> Result<Bucket, BucketError>;

    /// See [`running_marker::write`].
    fn write_running_marker(&self, dir: &Path, broker_epoch: i64) -> io::Result<()>;

    /// See [`running_marker::take`].
    fn take_running_markers(&self, dirs: &[PathBuf]) -> Option<i64>;

    /// See [`running_marker::remove`].
    fn remove_running_marker(&self, dir: &Path) -> io::Result<()>;
}

/// The machine on which this process runs.
#[derive(Debug)]
pub(super) struct RealHost;

impl Host for RealHost {
    fn fs(&self) -> Arc<dyn Fs> {
        Arc::new(RealFs)
    }

    fn open_raft_store(&self, metadata_dir: &Path) -> Result<Box<dyn RaftStore>, StoreError> {
        Ok(Box::new(SledStore::open(metadata_dir)?))
    }

    fn set_raft_store_aside(&self, metadata_dir: &Path) -> Result<(), StoreError> {
        SledStore::set_aside(metadata_dir)
    }

    fn is_too_full_for_raft_store(&self, metadata_dir: &Path) -> bool {
        let Ok(stat) = rustix::fs::statvfs(metadata_dir) else { return false };
        let is_reported = if stat.f_bavail == 0 {
            // The store takes space from its reserve. On XFS and ZFS, that also provides inodes.
            let reserve = metadata_dir.join(METADATA_FOLDER).join("reserve");
            !std::fs::metadata(reserve).is_ok_and(|reserve| reserve.len() > 0)
        } else {
            stat.f_files > 0 && stat.f_ffree == 0
        };
        if !is_reported {
            return false;
        }
        // The numbers omit the blocks that are reserved for root, and some file systems report wrong ones.
        let probe = metadata_dir.join("barnabas-probe.tmp");
        let written = std::fs::write(&probe, [1_u8; 4096]);
        // If this fails, the file was not created, or is ignored.
        let _ = std::fs::remove_file(&probe);
        written.is_err_and(|error| error.kind() == io::ErrorKind::StorageFull)
    }

    fn close_to_others(&self, dir: &Path) -> io::Result<()> {
        storage::privacy::close_to_others(dir)
    }

    fn is_restored(&self, metadata_dir: &Path, log_dirs: &[PathBuf]) -> bool {
        // A node that is only a broker has no store. Backup tools restore the modification time, but not the creation time.
        let is_copy = |path: PathBuf| -> io::Result<bool> {
            let metadata = std::fs::metadata(path)?;
            Ok(metadata.modified()? < metadata.created()?)
        };
        let files = |dir: &PathBuf| [dir.join(RECOVERY_POINT_CHECKPOINT), dir.join(JOURNAL_FILE)];
        SledStore::is_restored(metadata_dir)
            || log_dirs.iter().flat_map(files).any(|path| is_copy(path).unwrap_or(false))
    }

    fn open_bucket(&self, config: &BucketConfig) -> Result<Bucket, BucketError> {
        Bucket::open(config)
    }

    fn write_running_marker(&self, dir: &Path, broker_epoch: i64) -> io::Result<()> {
        running_marker::write(dir, broker_epoch)
    }

    fn take_running_markers(&self, dirs: &[PathBuf]) -> Option<i64> {
        running_marker::take(dirs)
    }

    fn remove_running_marker(&self, dir: &Path) -> io::Result<()> {
        running_marker::remove(dir)
    }
}
