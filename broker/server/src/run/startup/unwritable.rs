//! Explains a data directory that this user cannot write, which is the usual result of a new bind mount.

use std::io::{self, ErrorKind};
use std::path::Path;

use broker_config::BrokerConfig;
use broker_config::settings::Origin;
use rustix::process::{getegid, geteuid};
use storage::DataDirsError;

use super::StartError;

/// Replaces an error from locking the directories if its cause is missing permissions or a read-only mount.
pub(super) fn explain(error: StartError, config: &BrokerConfig) -> StartError {
    let explained = match &error {
        StartError::DataDirs(DataDirsError::Unusable { dir, source }) => {
            message(config, dir, source)
        }
        _ => None,
    };
    explained.map_or(error, StartError::Unwritable)
}

fn message(config: &BrokerConfig, dir: &Path, cause: &io::Error) -> Option<String> {
    let is_log_dir = config.storage.log_dirs.iter().any(|log_dir| log_dir == dir);
    let keys: &[&str] = if is_log_dir { &["log.dirs", "log.dir"] } else { &["metadata.log.dir"] };
    let key = match keys.iter().find_map(|key| Some((key, &config.layers().get(key)?.origin))) {
        None | Some((_, Origin::BuiltIn)) => "log.dirs (KAFKA_LOG_DIRS)".to_owned(),
        Some((key, origin)) => format!("{key} ({origin})"),
    };
    let user = geteuid().as_raw();
    let group = getegid().as_raw();
    let dir = dir.display();
    let fix = match cause.kind() {
        ErrorKind::PermissionDenied => format!(
            "Run `mkdir -p {dir} && chown -R {user}:{group} {dir}` as root (for a bind mount, use the \
             path on the host), or run Barnabas as the directory's owner (`user:` in Compose). In \
             Kubernetes, set securityContext.fsGroup"
        ),
        ErrorKind::ReadOnlyFilesystem => {
            "Mount a writable volume there, or configure another directory".to_owned()
        }
        _ => return None,
    };
    Some(format!("{key}: user ID {user} (group ID {group}) cannot write to {dir}: {cause}. {fix}"))
}
