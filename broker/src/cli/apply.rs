//! `barnabas apply` and `barnabas export`: topics, users, ACLs, quotas and topic policies as a YAML file.
//!
//! `apply` parses the file, compares it with the cluster, and lets the cluster validate the resulting plan before the
//! first change. It keeps no state and uses only Kafka's admin APIs, so a failed run can be repeated.

mod acls;
mod change;
mod export;
mod file;
mod plan;
mod policies;
mod rules;
#[cfg(test)]
mod tests;
mod topics;
mod users;

use std::io;
use std::path::{Path, PathBuf};

use broker_client::cluster::{Cluster, SendTo, check};
use broker_security::Operation;
use clap::Args;
use node_common::bounded_file;
use node_common::sort::OrderBy as _;
use node_common::text_file::Text;
use protocol_codec::messages::describe_cluster;

use self::change::Change;
pub(super) use self::export::ExportArgs;
use self::file::{Passwords, Problem, ResourceFile};
use self::plan::Plan;
use self::policies::PolicyStep;
use super::confirm::ConfirmArgs;
use super::failure::{Failure, FailureKind};
use super::output::{print_stderr, print_stderr_lines};
use super::session::{ClusterArgs, OutputArgs};
use super::style::{counted, join_lines, print_done};

const EXAMPLES: &str = "Examples:\n  barnabas apply cluster.yaml\n      Show the plan and ask for confirmation.\n  \
     barnabas apply cluster.yaml --prune --check\n      Exit with code 3 if the cluster differs from the file.\n  \
     echo 'topics: [{name: orders, partitions: 6}]' | barnabas apply - --yes\n      Make sure that a topic exists.";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct ApplyArgs {
    /// A YAML or JSON file in the format of barnabas export, or - for stdin. It can have up to 16 MiB.
    file: PathBuf,
    /// Change nothing, and exit with code 3 if the plan has changes.
    #[arg(long, conflicts_with_all = ["yes", "dry_run"])]
    check: bool,
    /// Remove the unlisted ACLs of the file's users and principals. If the file has a policies section, also remove the
    /// unlisted policies.
    #[arg(long)]
    prune: bool,
    /// Create missing users, but neither check nor change the credentials of existing ones.
    #[arg(long)]
    keep_passwords: bool,
    /// Allow config changes that can lose records, such as a shorter retention.
    #[arg(long)]
    allow_data_loss: bool,
    /// Allow ACL changes that can remove your own permission to manage ACLs.
    #[arg(long)]
    allow_lockout: bool,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl ApplyArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let name = self.file.display();
        let text = if self.file == Path::new("-") {
            bounded_file::read_stream(io::stdin())
        } else {
            bounded_file::read_argument(&self.file)
        };
        let text = text.and_then(Text::into_utf8);
        let text = text.map_err(|error| Failure::new(format!("cannot read {name}: {error}")))?;
        let file = ResourceFile::parse(&text)
            .map_err(|error| Failure::new(format!("{name}: {error}; nothing was changed")))?;
        let mut problems = Vec::new();
        let passwords = match (self.keep_passwords, self.check) {
            (false, _) => Passwords::All,
            (true, false) => Passwords::OfNewUsers,
            (true, true) => Passwords::Unneeded,
        };
        let directory = self.file.parent().unwrap_or(Path::new(""));
        let desired = file.resolve(directory, passwords, &mut problems);
        self.report(&mut problems)?;
        self.cluster.run_threaded(async |cluster| {
            let mut plan = Plan::default();
            let policies = desired.policies.as_deref();
            let mut policies = PolicyStep::new(&cluster, policies, self.prune, &mut plan).await?;
            topics::plan(&cluster, &desired.topics, &mut policies, &mut plan).await?;
            policies.add_to(&mut plan);
            plan.add_quotas(&cluster, &desired.quotas).await?;
            users::plan(&cluster, &desired.users, passwords, &mut plan).await?;
            acls::plan(&cluster, &desired, self.prune, &mut plan).await?;
            self.report(&mut plan.problems)?;
            self.finish(&cluster, &plan).await
        })
    }

    /// Prints the problems in the order of the file, and fails if there are any.
    fn report(&self, problems: &mut [Problem]) -> Result<(), Failure> {
        problems.order_by_key(|problem| problem.line);
        for Problem { line, message } in problems.iter() {
            print_stderr(&format!("{}: line {line}: {message}", self.file.display()));
        }
        match problems.len() {
            0 => Ok(()),
            count => {
                Err(Failure::new(format!("found {}; nothing was changed", counted(count, "error"))))
            }
        }
    }

    async fn finish(&self, cluster: &Cluster, plan: &Plan) -> Result<(), Failure> {
        let differences = plan.differences();
        if self.check || plan.changes.is_empty() {
            self.output.show(plan)?;
            if differences == 0 {
                return Ok(());
            }
            let message =
                format!("the cluster needs {} to match the file", counted(differences, "change"));
            return Err(Failure::of_kind(FailureKind::Unhealthy, message));
        }
        if !self.confirm.is_dry_run() {
            check_permission(cluster, plan).await?;
            for (is_blocked, risk, flag) in [
                (
                    !plan.warnings.is_empty() && !self.allow_data_loss,
                    "lose records",
                    "--allow-data-loss",
                ),
                (plan.lockout.is_some() && !self.allow_lockout, "lock you out", "--allow-lockout"),
            ] {
                if is_blocked {
                    self.output.show(plan)?;
                    return Err(Failure::new(format!(
                        "the plan can {risk}, so nothing was changed; correct the file, or pass {flag}"
                    )));
                }
            }
        }
        if !self.confirm.confirm(plan, &self.output, "Apply these changes?")? {
            return Ok(());
        }
        for change in &plan.changes {
            if let Err(error) = change.execute(cluster).await {
                print_stderr_lines(&format!(
                    "the plan was applied up to the following step; run the command again to continue\n{}",
                    join_lines(&change.lines())
                ));
                return Err(error.into());
            }
        }
        let applied = plan.changes.iter().flat_map(Change::lines).count();
        print_done(&format!("Applied {}.", counted(applied, "change")));
        let set: Vec<_> = plan.changes.iter().flat_map(Change::set_configs).collect();
        super::config_risks::print_notices(cluster, &set).await;
        Ok(())
    }
}

/// Checks the permission for the changes to users and ACLs, whose APIs cannot validate a request.
async fn check_permission(cluster: &Cluster, plan: &Plan) -> Result<(), Failure> {
    let needs_alter = |change: &Change| {
        matches!(change, Change::SetPassword(_) | Change::AddAcls(_) | Change::RemoveAcls(_))
    };
    if plan.changes.iter().any(needs_alter) {
        let request = describe_cluster::Request {
            include_cluster_authorized_operations: true,
            ..Default::default()
        };
        let response = cluster.send(SendTo::Any, &request).await?;
        check(response.error_code, response.error_message.as_deref())?;
        if response.cluster_authorized_operations & (1_i32 << Operation::Alter.code()) == 0 {
            return Err(Failure::new(
                "changing users or ACLs needs the Alter permission on the cluster; nothing was changed",
            ));
        }
    }
    Ok(())
}
