//! `barnabas group`, with one file per subcommand.

mod delete;
mod delete_offsets;
mod describe;
mod lag;
mod list;
mod seek;
mod skip;

use broker_admin::groups;
use broker_admin::groups::GroupDescription;
use broker_client::cluster::Cluster;
use clap::Subcommand;

use self::delete::DeleteArgs;
use self::delete_offsets::DeleteOffsetsArgs;
use self::describe::DescribeArgs;
use self::lag::LagArgs;
use self::list::ListArgs;
use self::seek::SeekArgs;
use self::skip::SkipArgs;
use super::failure::Failure;

/// The maximum number of members to list in a message.
const LISTED_MAX: usize = 5;

#[derive(Debug, Subcommand)]
pub(super) enum GroupCommand {
    /// List groups with their type and state.
    #[command(after_help = "Example:\n  barnabas group list -b kafka-1:9092")]
    List(ListArgs),
    /// Show a group's members, assignments and lag, and the causes of that lag.
    #[command(after_help = "Example:\n  barnabas group describe billing")]
    Describe(DescribeArgs),
    /// Show consumer lag per group and topic.
    #[command(after_help = "Example:\n  barnabas group lag billing --watch")]
    Lag(LagArgs),
    /// Reset the offsets of an inactive group, or copy them from another group.
    #[command(after_help = "Examples:\n  barnabas group seek billing --to start --dry-run\n  \
                      barnabas group seek billing --topic orders:0,3 --to 2026-12-17T10:00")]
    Seek(SeekArgs),
    /// Skip the record on which a stopped group is stuck.
    #[command(after_help = "Examples:\n  barnabas group skip billing --topic orders:3\n  \
                      barnabas group skip billing --topic orders:3 --offset 1207 --yes")]
    Skip(SkipArgs),
    /// Delete inactive groups and their committed offsets.
    #[command(after_help = "Example:\n  barnabas group delete billing --dry-run")]
    Delete(DeleteArgs),
    /// Delete a group's offsets for a topic that it no longer consumes.
    #[command(
        after_help = "Example:\n  barnabas group delete-offsets billing --topic orders --dry-run"
    )]
    DeleteOffsets(DeleteOffsetsArgs),
}

impl GroupCommand {
    pub(super) fn run(self) -> Result<(), Failure> {
        match self {
            Self::List(args) => args.run(),
            Self::Describe(args) => args.run(),
            Self::Lag(args) => args.run(),
            Self::Seek(args) => args.run(),
            Self::Skip(args) => args.run(),
            Self::Delete(args) => args.run(),
            Self::DeleteOffsets(args) => args.run(),
        }
    }
}

fn no_such_group(group: &str) -> Failure {
    Failure::new(format!(
        "group {group} does not exist; run barnabas group list to see the existing groups"
    ))
}

/// Describes a group, and fails if it has active members.
async fn require_inactive(cluster: &Cluster, group: &str) -> Result<GroupDescription, Failure> {
    let described = groups::describe(cluster, group).await?;
    match member_list(&described) {
        None => Ok(described),
        Some(members) => Err(Failure::new(format!(
            "group {group} has active members; stop them first: {members}"
        ))),
    }
}

/// Lists a group's members for a message. Returns `None` if there are none.
fn member_list(group: &GroupDescription) -> Option<String> {
    let named =
        |member: &groups::MemberDescription| format!("{} at {}", member.client_id, member.host);
    let mut members: Vec<String> = group.members.iter().take(LISTED_MAX).map(named).collect();
    let more = group.members.len() - members.len();
    if more > 0 {
        members.push(format!("{more} more"));
    }
    (!members.is_empty()).then(|| members.join(", "))
}
