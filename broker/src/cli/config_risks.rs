//! Confirms config changes that can lose records.

use broker_admin::configs::{AlterConfigOp, ConfigTarget, risks};
use broker_client::cluster::Cluster;
use serde::Serialize;

use super::confirm::ConfirmArgs;
use super::failure::Failure;
use super::session::{OutputArgs, Printable};

#[derive(Debug, Serialize)]
struct Warnings(Vec<String>);

/// Prompts if `changes` can lose records. A dry run only prints the warnings, and `--yes` skips them.
///
/// # Errors
/// The changes are invalid, or the user does not confirm them.
pub(super) async fn confirm(
    cluster: &Cluster,
    resource: &ConfigTarget,
    changes: &[AlterConfigOp],
    args: &ConfirmArgs,
) -> Result<(), Failure> {
    let can_be_risky = |change: &AlterConfigOp| {
        let (AlterConfigOp::Set(key, _) | AlterConfigOp::Unset(key)) = change;
        risks::warning(key, None, None).is_some()
    };
    if args.is_confirmed() || !changes.iter().any(can_be_risky) {
        return Ok(());
    }
    let warnings = Warnings(risks::warnings(cluster, resource, changes).await?);
    if warnings.0.is_empty() {
        return Ok(());
    }
    if args.is_dry_run() {
        return OutputArgs::TABLE.show(&warnings);
    }
    args.confirm(&warnings, &OutputArgs::TABLE, &format!("Change {resource}?")).map(drop)
}

impl Printable for Warnings {
    fn text(&self) -> String {
        self.0.join("\n") + "\n"
    }
}
