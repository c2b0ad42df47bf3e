//! Confirms config changes that can lose records, and explains the effects of others.

use std::collections::BTreeSet;

use broker_admin::brokers;
use broker_admin::configs::{AlterConfigOp, ConfigTarget, risks};
use broker_client::cluster::Cluster;
use controller::image::leader_racks::LEADER_RACKS;
use serde::Serialize;

use super::confirm::ConfirmArgs;
use super::failure::Failure;
use super::output::print_stderr;
use super::session::{OutputArgs, Printable};
use super::style::escape_cell;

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

/// Prints how producers must adapt to the topic configs that were `set`, and warns of leader racks without a broker.
pub(super) async fn print_notices(cluster: &Cluster, set: &[(String, String)]) {
    if let Some(notice) = set.iter().find_map(|(key, value)| risks::transport_notice(key, value)) {
        print_stderr(&format!("note: {notice}"));
    }
    let values = set.iter().filter(|(key, _)| key == LEADER_RACKS);
    let mut racks: BTreeSet<&str> =
        values.flat_map(|(_, it)| it.split(',')).map(str::trim).collect();
    racks.remove("");
    if !racks.is_empty()
        && let Ok(described) = brokers::describe(cluster).await
    {
        racks.retain(|rack| described.brokers.iter().all(|it| it.rack.as_deref() != Some(*rack)));
        for rack in racks {
            print_stderr(&format!(
                "no broker has the rack {rack}; run barnabas cluster status to list the racks"
            ));
        }
    }
}

impl Printable for Warnings {
    fn text(&self) -> String {
        self.0.iter().map(|line| escape_cell(line) + "\n").collect()
    }
}
