//! `barnabas topic`, with one file per subcommand.

mod alter;
pub(super) mod assignment;
mod create;
mod delete;
mod describe;
mod list;
mod offsets;
mod resend;
mod trim;

use broker_admin::topics::TopicDescription;
use clap::Subcommand;

use self::alter::AlterArgs;
use self::create::CreateArgs;
use self::delete::DeleteArgs;
use self::describe::DescribeArgs;
use self::list::ListArgs;
use self::offsets::OffsetsArgs;
use self::resend::ResendArgs;
use self::trim::TrimArgs;
use super::failure::Failure;
use super::output::size;
use super::style::counted;

#[derive(Debug, Subcommand)]
pub(super) enum TopicCommand {
    /// List topics with their partition count, replication factor, size and health.
    #[command(after_help = "Example:\n  barnabas topic list -b kafka-1:9092")]
    List(ListArgs),
    /// Show a topic's partitions, leaders, replicas, offsets, sizes and config overrides.
    #[command(after_help = "Example:\n  barnabas topic describe orders")]
    Describe(DescribeArgs),
    /// Create topics.
    #[command(
        after_help = "Example:\n  barnabas topic create orders -p 12 --set retention.ms=86400000"
    )]
    Create(CreateArgs),
    /// Add partitions to a topic.
    ///
    /// To change the configs of a topic, run barnabas config set --topic TOPIC KEY=VALUE.
    #[command(after_help = "Example:\n  barnabas topic alter orders -p 24")]
    Alter(AlterArgs),
    /// Delete topics and all their records.
    #[command(after_help = "Example:\n  barnabas topic delete orders --dry-run")]
    Delete(DeleteArgs),
    /// Show the start and end offsets of partitions, or the offsets for a time.
    #[command(after_help = "Example:\n  barnabas topic offsets orders --at 2026-12-17T10:00")]
    Offsets(OffsetsArgs),
    /// Delete a topic's records before an offset or time.
    #[command(after_help = "Example:\n  barnabas topic trim orders --before -7d --dry-run")]
    Trim(TrimArgs),
    /// Send dead letters back to their topic, or other records to any topic.
    #[command(
        after_help = "Examples:\n  barnabas topic resend dlq.orders --return-to orders --from -2h --dry-run\n  \
                      barnabas topic resend orders --offsets 3:1207 --to orders"
    )]
    Resend(Box<ResendArgs>),
}

impl TopicCommand {
    pub(super) fn run(self) -> Result<(), Failure> {
        match self {
            Self::List(args) => args.run(),
            Self::Describe(args) => args.run(),
            Self::Create(args) => args.run(),
            Self::Alter(args) => args.run(),
            Self::Delete(args) => args.run(),
            Self::Offsets(args) => args.run(),
            Self::Trim(args) => args.run(),
            Self::Resend(args) => args.run(),
        }
    }
}

/// Returns the total size on the partition leaders, if all sizes are known.
fn sum_of_sizes(topic: &TopicDescription) -> Option<u64> {
    let bytes: Option<i64> = topic.partitions.iter().map(|one| one.size_bytes).sum();
    u64::try_from(bytes?).ok()
}

/// Formats the size of a topic as `1.5 KiB`, or as `1.5 KiB local, 2.0 GiB in the bucket` if it is tiered.
fn format_sizes(local: Option<u64>, remote: Option<u64>) -> Option<String> {
    let local = local.map(size);
    let Some(remote) = remote.map(size) else { return local };
    let local = local.map(|local| format!("{local} local, ")).unwrap_or_default();
    Some(format!("{local}{remote} in the bucket"))
}
