//! `barnabas group`: one file an operation.

mod delete;
mod describe;
mod lag;
mod list;
mod seek;

use broker_client::admin::groups;
use broker_client::admin::groups::GroupDescription;
use broker_client::cluster::Cluster;
use clap::Subcommand;

use self::delete::DeleteArgs;
use self::describe::DescribeArgs;
use self::lag::LagArgs;
use self::list::ListArgs;
use self::seek::SeekArgs;
use super::failure::Failure;

/// As many members are named one by one.
const NAMED_MAX: usize = 5;

#[derive(Debug, Subcommand)]
pub(super) enum GroupCommand {
    /// List the groups with their types and states.
    #[command(after_help = "Example:\n  barnabas group list -b kafka-1:9092")]
    List(ListArgs),
    /// Show who is in a group, what each member reads, and how far it is.
    #[command(after_help = "Example:\n  barnabas group describe billing")]
    Describe(DescribeArgs),
    /// Show how many records groups have left to read, for each group and topic.
    #[command(after_help = "Example:\n  barnabas group lag billing --watch")]
    Lag(LagArgs),
    /// Have a group that nobody is in go on somewhere else.
    #[command(after_help = "Examples:\n  barnabas group seek billing --to start --dry-run\n  \
                      barnabas group seek billing --topic orders:0,3 --to 2026-12-17T10:00")]
    Seek(SeekArgs),
    /// Delete groups that nobody is in, with what they have committed.
    #[command(after_help = "Example:\n  barnabas group delete billing --dry-run")]
    Delete(DeleteArgs),
}

impl GroupCommand {
    pub(super) fn run(self) -> Result<(), Failure> {
        match self {
            Self::List(args) => args.run(),
            Self::Describe(args) => args.run(),
            Self::Lag(args) => args.run(),
            Self::Seek(args) => args.run(),
            Self::Delete(args) => args.run(),
        }
    }
}

fn no_such_group(group: &str) -> Failure {
    Failure::new(format!(
        "group {group} does not exist; run barnabas group list to see the existing groups"
    ))
}

/// Who is in a group that only changes while nobody is in it.
async fn without_members(cluster: &Cluster, group: &str) -> Result<GroupDescription, Failure> {
    let described = groups::describe(cluster, group).await?;
    match in_it(&described) {
        None => Ok(described),
        Some(members) => Err(Failure::new(format!(
            "group {group} has active members; stop them first: {members}"
        ))),
    }
}

/// Its members, in words. None: nobody.
fn in_it(group: &GroupDescription) -> Option<String> {
    let named = |member: &groups::Member| format!("{} at {}", member.client_id, member.host);
    let mut members: Vec<String> = group.members.iter().take(NAMED_MAX).map(named).collect();
    let more = group.members.len() - members.len();
    if more > 0 {
        members.push(format!("{more} more"));
    }
    (!members.is_empty()).then(|| members.join(", "))
}
