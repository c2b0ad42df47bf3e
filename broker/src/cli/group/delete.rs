//! `barnabas group delete`: deletes inactive groups.

use broker_admin::groups;
use broker_admin::groups::GroupLag;
use clap::Args;

use super::require_inactive;
use crate::cli::confirm::ConfirmArgs;
use crate::cli::failure::{Failure, collect_results};
use crate::cli::session::{ClusterArgs, OutputArgs};
use crate::cli::style::print_done;

#[derive(Debug, Args)]
pub(in crate::cli) struct DeleteArgs {
    /// The groups to delete.
    #[arg(value_name = "GROUP", required = true)]
    groups: Vec<String>,
    #[command(flatten)]
    consent: ConfirmArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl DeleteArgs {
    /// Deletes nothing if any group has members or does not exist.
    pub(super) fn run(&self) -> Result<(), Failure> {
        self.cluster.run(async |cluster| {
            for group in &self.groups {
                if !require_inactive(&cluster, group).await?.exists() {
                    return Err(Failure::new(format!(
                        "group {group} does not exist; run barnabas group list to see the existing groups"
                    )));
                }
            }
            let lag: Vec<GroupLag> = groups::lag(&cluster, &self.groups).await?;
            if !self.consent.confirm(&lag, &self.output, "Delete these groups and their offsets?")? {
                return Ok(());
            }
            let mut attempts = Vec::new();
            for group in &self.groups {
                let deleted = groups::delete(&cluster, group).await.map_err(Failure::from);
                attempts.push(deleted.map(|()| print_done(&format!("Deleted group {group}."))));
            }
            collect_results(attempts).1
        })
    }
}
