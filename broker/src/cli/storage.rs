//! `barnabas storage`: operations on whole log directories.

mod import;
mod info;
mod only_voter;

use clap::Subcommand;

use super::repair::RepairArgs;

pub(super) use import::ImportArgs;
pub(super) use info::InfoArgs;
pub(super) use only_voter::OnlyVoterArgs;

/// Manage log directories.
#[derive(Debug, Subcommand)]
pub(super) enum StorageCommand {
    /// Show a log directory's identity, state and partitions.
    ///
    /// Reads only a small part of each partition and changes nothing, so it is safe while the broker is running. To
    /// read a stopped node's metadata, it makes a copy in the temporary directory.
    Info(InfoArgs),
    /// Import the data of a stopped single-node Apache Kafka 4 (KRaft) cluster.
    ///
    /// Checks everything first and changes nothing if a check fails. It then writes one new directory with the Barnabas
    /// metadata. Partition logs, groups and offsets are used in place, and Kafka's metadata is left unchanged.
    Import(ImportArgs),
    /// Truncate corrupt logs at the first corruption, keeping a copy of the removed data.
    ///
    /// Use this for partitions that stay offline because durable data is corrupt. The truncated data is kept next to
    /// the log as SEGMENT.log.cut-POSITION for seven days. Only files that can be rebuilt from the log are deleted. The
    /// broker must be stopped.
    ///
    /// The exit code is 0 if nothing was wrong or everything was repaired, and 1 if problems remain or --dry-run found
    /// something to repair.
    Repair(RepairArgs),
    /// Make this node the only voter after permanently losing the majority of the quorum.
    ///
    /// This is a last resort: data that only the other nodes had is lost, and the command lists the affected
    /// partitions. This node must be stopped. Afterwards, start it and then add new nodes with empty directories. Never
    /// restart the former voters with their old directories. Nodes that are only brokers keep their directories.
    OnlyVoter(OnlyVoterArgs),
}
