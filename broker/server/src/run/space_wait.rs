//! The waits of a starting node for disk space or inodes.
//!
//! The opening of the metadata store is never repeated, because its error does not reveal whether an fsync has failed.

use std::path::Path;
use std::time::Duration;

use controller::ControllerError;
use node_common::systemd;
use tokio::time::sleep;

use super::Host;

/// The shortest pause before a step is repeated that has lacked space.
pub(super) const BACKOFF_MIN: Duration = Duration::from_secs(2);

/// Reports that startup is waiting. Only the first report of a wait, which sets `has_waited`, is logged.
pub(super) fn report(has_waited: &mut bool, message: &str) {
    if !std::mem::replace(has_waited, true) {
        tracing::error!("{message}");
    }
    systemd::status(message);
}

/// Waits until a file can be created in `metadata_dir`, which the metadata store does when it opens.
pub(super) async fn wait_for_metadata_disk(host: &dyn Host, metadata_dir: &Path) {
    let mut has_waited = false;
    while host.is_too_full_for_raft_store(metadata_dir) {
        let message = format!(
            "The node starts once the disk of {} has free space and free inodes, which `df` and \
             `df -i` show. Delete files of other programs, or enlarge the volume",
            metadata_dir.display()
        );
        report(&mut has_waited, &message);
        sleep(BACKOFF_MIN).await;
    }
}

/// Repeats `submit` while the controller rejects it for a lack of space. A rejected command has written no records.
pub(super) async fn retry_while_full<T, F>(submit: impl Fn() -> F) -> Result<T, ControllerError>
where
    F: Future<Output = Result<T, ControllerError>>,
{
    let mut has_waited = false;
    loop {
        match submit().await {
            Err(ControllerError::NoSpace) => {}
            result => return result,
        }
        report(
            &mut has_waited,
            "The node starts once the metadata disk of the active controller has space to record \
             its startup. Delete files of other programs there, or enlarge the volume",
        );
        sleep(BACKOFF_MIN).await;
    }
}
