//! The order of the locks. `broker/core/replication/src/lock.rs` adds those of replication, with the ranks 1 to 9 and 90.
//!
//! Leave a new lock a [`Leaf`] if its holder takes no other. Dropping a log or a segment takes a leaf, and so may any
//! access to a segment's files. docs/internals/storage.md#threads-and-locks has an overview.

/// A position in the lock order. Declare it with [`lock_ranks`](crate::lock_ranks).
pub trait Rank {
    /// A thread takes its locks in ascending order of this value, which is below 128.
    const VALUE: usize;
    const NAME: &'static str;
    /// Whether the declaring crate has debug assertions. `./test unit` enables them only for the crate under test.
    const IS_CHECKED: bool;
}

/// Declares one type that implements [`Rank`](crate::lock::rank::Rank) for each `Name = value`.
#[macro_export]
macro_rules! lock_ranks {
    ($($(#[$doc:meta])* $name:ident = $value:expr,)+) => {$(
        $(#[$doc])*
        #[derive(Debug, Default)]
        pub struct $name;

        impl $crate::lock::rank::Rank for $name {
            const VALUE: usize = $value;
            const NAME: &'static str = stringify!($name);
            const IS_CHECKED: bool = cfg!(debug_assertions);
        }
    )+};
}

lock_ranks! {
    /// Not a lock: the thread is in a [`GroupCommitScope`](crate::GroupCommitScope).
    GroupCommit = 0,
    /// A restart of the cleaner's threads.
    CleanerRestart = 10,
    /// The handles of background threads.
    Threads = 12,
    /// The cleaner's selection of logs, which reads their state.
    CleanerState = 14,
    /// The logs whose high watermarks the next checkpoint must update.
    StaleHighWatermarks = 16,
    /// A change of a log other than an append.
    Maintenance = 20,
    /// An fsync of a log, until its result is published. A commit holds this rank for each of its logs.
    LogSync = 22,
    /// The offset checkpoints of a log directory.
    Checkpoints = 24,
    /// The `barnabas-sealed` files of a log directory.
    SealedChecksums = 26,
    /// An fsync or a writeback of a log's segments.
    LogFiles = 28,
    /// A frame of the journal.
    JournalFile = 30,
    /// The writer lock of a log.
    Writer = 40,
    /// The table of all logs. A move updates it under the writer lock, so its holder must not read the state of a log.
    LogTable = 42,
    /// The predicted reads of a log directory.
    ReadAheadQueue = 50,
    /// The verification of one predicted read.
    ReadAheadResult = 52,
    /// The transaction index of a segment. Its rebuild reads the indexes of this segment and of earlier ones.
    TxnIndex = 60,
    /// The offset index and the time index of a segment.
    Indexes = 62,
    /// The callbacks that wait for the commits of a log.
    CommitWaiters = 70,
    /// The logs of a directory that need an fsync.
    CommitQueue = 72,
    /// An fsync of a log directory, which may have to close other files first.
    CreatedDirs = 80,
    /// A `syncfs` that allows closing many files.
    Eviction = 82,
    /// A lock whose holder takes no other.
    Leaf = 100,
}
