//! `barnabas log`: dumps and verifies log files.

mod dump;
mod verify;
mod verify_remote;

use std::process::ExitCode;

use clap::Subcommand;

/// Inspect log files. These commands are read-only.
#[derive(Debug, Subcommand)]
pub(super) enum LogCommand {
    /// Print the contents of files in a log directory.
    ///
    /// Reads segments, indexes, producer snapshots, checkpoints and metadata files written by Barnabas or Kafka,
    /// detecting the type by file name. A corrupt file is printed up to the corruption, and the exit code is 1. After a
    /// crash, a segment is shown as recovery will restore it: data that is only in the journal is marked fromJournal.
    Dump(dump::DumpArgs),
    /// Check a log directory, a partition directory or the remote segments of a topic for corruption.
    ///
    /// Verifies all checksums, ordering and indexes, and lists each problem with its location and fix. The exit code is
    /// 1 if there is any. It is safe to run while the broker is running.
    Verify(Box<verify::VerifyArgs>),
}

impl LogCommand {
    pub(super) fn run(self) -> ExitCode {
        match self {
            Self::Dump(args) => args.run(),
            Self::Verify(args) => args.run(),
        }
    }
}
