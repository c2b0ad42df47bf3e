//! Confirms a config change that disables tiered storage, because it deletes the topic's remote records (KIP-950).

use broker_admin::configs::{self, AlterConfigOp, ConfigTarget};
use broker_admin::tier::{REMOTE_STORAGE_ENABLE, is_true};
use broker_client::cluster::Cluster;
use serde::Serialize;

use super::confirm::ConfirmArgs;
use super::failure::Failure;
use super::session::{OutputArgs, Printable};

#[derive(Debug, Serialize)]
struct RemoteDeletion<'a> {
    topic: &'a str,
}

/// Prompts if `changes` disable the tiering of a tiered topic. A dry run only prints the effect.
///
/// # Errors
/// The changes are invalid, or the user does not confirm them.
pub(super) async fn confirm(
    cluster: &Cluster,
    resource: &ConfigTarget,
    changes: &[AlterConfigOp],
    args: &ConfirmArgs,
) -> Result<(), Failure> {
    let ConfigTarget::Topic(topic) = resource else { return Ok(()) };
    let disables = |change: &AlterConfigOp| match change {
        AlterConfigOp::Set(key, value) => key == REMOTE_STORAGE_ENABLE && !is_true(value),
        AlterConfigOp::Unset(key) => key == REMOTE_STORAGE_ENABLE,
    };
    if !changes.iter().any(disables) {
        return Ok(());
    }
    configs::alter(cluster, resource, changes, true).await?;
    let current = configs::describe(cluster, resource).await?;
    let enable = current.into_iter().find(|config| config.name == REMOTE_STORAGE_ENABLE);
    if !enable.and_then(|config| config.value).is_some_and(|value| is_true(&value)) {
        return Ok(());
    }
    let (plan, output) = (RemoteDeletion { topic }, OutputArgs::TABLE);
    if args.is_dry_run() {
        return output.show(&plan);
    }
    args.confirm(&plan, &output, "Delete the remote records?").map(drop)
}

impl Printable for RemoteDeletion<'_> {
    fn text(&self) -> String {
        format!(
            "Disabling tiered storage deletes all remote records of topic {}. Records without a \
             local copy are lost.\n",
            self.topic
        )
    }
}
