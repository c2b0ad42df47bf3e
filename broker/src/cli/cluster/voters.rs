//! `barnabas cluster add-controller` and `remove-controller`: change the voters of the metadata quorum (KIP-853).

use broker_admin::quorum::{self, Quorum, QuorumMember};
use broker_client::cluster::ClusterError;
use clap::Args;
use protocol_codec::ErrorCode;
use serde::Serialize;

use super::text::ids;
use crate::cli::confirm::ConfirmArgs;
use crate::cli::failure::Failure;
use crate::cli::session::{ClusterArgs, OutputArgs, Printable};
use crate::cli::style::{counted, print_done};

#[derive(Debug, Args)]
pub(in crate::cli) struct VoterArgs {
    /// The node.id of the controller.
    #[arg(value_name = "ID")]
    node: i32,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// The voters before and after a change.
#[derive(Debug, Serialize)]
struct VoterPlan {
    voters_before: Vec<i32>,
    voters_after: Vec<i32>,
    /// The number of voters that can fail afterwards, in addition to those that are offline now.
    tolerated_failures: usize,
    /// The member that is added or removed.
    #[serde(skip)]
    member: QuorumMember,
}

impl VoterArgs {
    pub(super) fn add(&self) -> Result<(), Failure> {
        let node = self.node;
        self.cluster.run(async |cluster| {
            let plan = plan_addition(&quorum::describe(&cluster).await?, node)?;
            if self.confirm.announce(&plan, &self.output)? {
                let added = quorum::add_voter(&cluster, &plan.member).await;
                added.map_err(|error| addition_failure(error, node))?;
                print_done(&format!("Added controller {node} to the voters."));
            }
            Ok(())
        })
    }

    pub(super) fn remove(&self) -> Result<(), Failure> {
        let node = self.node;
        self.cluster.run(async |cluster| {
            let plan = plan_removal(&quorum::describe(&cluster).await?, node)?;
            let prompt = format!("Remove controller {node} from the voters?");
            if self.confirm.confirm(&plan, &self.output, &prompt)? {
                quorum::remove_voter(&cluster, &plan.member).await?;
                print_done(&format!("Removed controller {node} from the voters."));
            }
            Ok(())
        })
    }
}

const CONTROLLER_ROLE: &str =
    "process.roles must include controller, and the node needs a controller listener";

/// DescribeQuorum does not distinguish brokers from controllers among the observers, and a request to add a broker
/// times out.
fn addition_failure(error: ClusterError, node: i32) -> Failure {
    let is_rejection = error.code().is_some_and(|code| code != ErrorCode::RequestTimedOut);
    let failure = Failure::from(error);
    if is_rejection {
        return failure;
    }
    Failure {
        advice: Some(format!("check the config of node {node}: {CONTROLLER_ROLE}")),
        ..failure
    }
}

fn plan_addition(quorum: &Quorum, node: i32) -> Result<VoterPlan, Failure> {
    require_leader(quorum)?;
    if quorum.voters.iter().any(|voter| voter.id == node) {
        return Err(Failure::new(format!("node {node} is already a voter")));
    }
    let observer = quorum.observers.iter().find(|member| member.id == node && member.is_online());
    let Some(observer) = observer else {
        return Err(Failure::new(format!(
            "node {node} is not replicating the metadata; start it first ({CONTROLLER_ROLE})"
        )));
    };
    if !observer.is_caught_up() {
        return Err(Failure::new(format!(
            "node {node} is {} metadata entries behind; try again when barnabas cluster quorum shows \
             that it has caught up",
            observer.lag
        )));
    }
    plan(quorum, observer, quorum.voters.iter().chain([observer]).collect())
}

fn plan_removal(quorum: &Quorum, node: i32) -> Result<VoterPlan, Failure> {
    require_leader(quorum)?;
    let (removed, others): (Vec<&QuorumMember>, Vec<&QuorumMember>) =
        quorum.voters.iter().partition(|voter| voter.id == node);
    match removed.first() {
        None => Err(Failure::new(format!(
            "node {node} is not a voter; the voters are {}",
            ids(others.iter().map(|voter| &voter.id))
        ))),
        Some(_) if others.is_empty() => Err(Failure::new(format!(
            "node {node} is the only voter; add another controller first"
        ))),
        Some(member) => plan(quorum, member, others),
    }
}

fn require_leader(quorum: &Quorum) -> Result<(), Failure> {
    let message =
        "there is no active controller, so the voters cannot change; start the stopped controllers";
    quorum.leader.map(|_| ()).ok_or_else(|| Failure::new(message))
}

/// Fails unless a majority of the new voters is available, because the quorum could never undo such a change.
fn plan(
    quorum: &Quorum,
    member: &QuorumMember,
    after: Vec<&QuorumMember>,
) -> Result<VoterPlan, Failure> {
    let is_available = |voter: &QuorumMember| voter.is_online() && voter.is_caught_up();
    let unavailable: Vec<i32> =
        after.iter().filter(|voter| !is_available(voter)).map(|voter| voter.id).collect();
    let mut voters_after: Vec<i32> = after.into_iter().map(|voter| voter.id).collect();
    voters_after.sort_unstable();
    let available = voters_after.len() - unavailable.len();
    let majority = voters_after.len() / 2 + 1;
    let Some(tolerated_failures) = available.checked_sub(majority) else {
        return Err(Failure::new(format!(
            "the voters {} would have no majority, because controller {} is offline or lagging; start \
             or remove that controller first",
            ids(&voters_after),
            ids(&unavailable)
        )));
    };
    let voters_before = quorum.voters.iter().map(|voter| voter.id).collect();
    Ok(VoterPlan { voters_before, voters_after, tolerated_failures, member: member.clone() })
}

impl Printable for VoterPlan {
    fn text(&self) -> String {
        let tolerance = match self.tolerated_failures {
            0 => "The quorum then stops if any running voter fails.".to_owned(),
            count => {
                format!("The quorum then tolerates the failure of {}.", counted(count, "voter"))
            }
        };
        format!(
            "Voters: {} -> {}\n{tolerance}\n",
            ids(&self.voters_before),
            ids(&self.voters_after)
        )
    }
}
