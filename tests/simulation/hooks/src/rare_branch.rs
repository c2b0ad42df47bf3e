//! The rare branches that the simulation must reach.

#[cfg(feature = "enabled")]
use std::sync::atomic::{AtomicU64, Ordering};

listed_enum! {
    /// A branch of the product that only faults or unusual timing lead to.
    RareBranch:

    /// A follower finds that its log has diverged from the leader's.
    FollowerDiverged,
    /// A follower discards its log and starts at the leader's log start offset.
    FollowerRestartsLog,
    /// A follower is behind the tombstones that its leader has removed.
    FollowerMissedTombstones,
    /// A follower that lacked old records starts to copy the log again.
    IncompleteFollowerRecopies,
    /// A leader repeats an ISR change whose result is unknown.
    IsrProposalResent,
    /// A leader fsyncs its log before the ELR is cleared or a reassignment completes.
    LeaderAwaitsFsync,
    /// A leader receives a fetch from a follower whose disk is full.
    FullFollowerFetches,
    /// An isolated broker suspends or resumes a replica.
    ReplicaSuspended,
    /// Journal replay writes bytes that a segment has lost.
    JournalRestoresBytes,
    /// Recovery truncates a log at an incomplete write or a hole.
    RecoveryTruncatesLog,
    /// Recovery discards a corrupt producer snapshot.
    CorruptProducerSnapshot,
    /// A full log directory releases its reserved space.
    ReserveReleased,
    /// The controller elects an eligible leader replica (KIP-966).
    ElectionFromElr,
    /// The controller elects a leader by comparing the logs of the replicas.
    UncleanRecovery,
    /// The controller rejects an ISR change of an earlier leader epoch.
    StaleIsrChange,
    /// A follower requests the leadership because the leader lacks old records.
    CompleteFollowerTakesOver,
    /// A reassignment waits for the fsync of its only remaining replica.
    ReassignmentAwaitsFsync,
    /// A member of the quorum replaces its metadata with the leader's snapshot.
    RaftSnapshotInstalled,
    /// The active controller loses its leadership with an uncommitted command.
    RaftProposalAbandoned,
    /// A voter whose metadata was restored or lost votes again.
    RestoredVoterRecovered,
    /// A node joins the quorum with the ID of a member and a new directory.
    VoterReplaced,
    /// A coordinator shard closes because a write has failed.
    CoordinatorWriteFailed,
    /// A new coordinator sends the markers of a prepared transaction.
    TransactionResumed,
    /// The coordinator aborts a transaction after its timeout.
    TransactionTimedOut,
    /// A partition leader rejects a transaction marker because of its fence.
    StaleMarkerRejected,
    /// The session of a member of a classic group expires.
    ClassicMemberExpired,
    /// A member of a KIP-848 style group is removed after a timeout.
    ModernMemberExpired,
    /// A member waits for a partition that another member still owns (KIP-848).
    PartitionAwaitsRevocation,
    /// The acquisition lock of a record in a share partition expires.
    ShareLockExpired,
    /// A share partition undoes an acknowledgement that was not persisted.
    ShareAckRolledBack,
    /// A follower skips the uploaded records (KIP-1023).
    FollowerStartsAtRemoteEnd,
    /// A new leader discards a log that contradicts the bucket.
    LeaderResetsToRemoteEnd,
    /// A leader repeats the commit of a manifest pointer whose result is unknown.
    PointerCommitRetried,
    /// Garbage collection runs while the bucket rejects backups.
    CollectionWithoutBackup,
    /// Compaction replaces remote segments.
    RemoteSegmentsCompacted,
    /// The balancer plans to move a replica off a drained or lost broker.
    BalancerEvacuatesReplica,
    /// A running reassignment waits for a broker that is offline.
    MoveAwaitsOfflineBroker,
    /// A hung log directory returns to service.
    HungDiskResumed,
    /// A broker starts or stops suspecting its system clock.
    ClockSuspicionChanged,
    /// A new leader of a schedule partition finds a batch in flight.
    DeliveryResumed,
}

#[cfg(feature = "enabled")]
static COUNTS: [AtomicU64; RareBranch::ALL.len()] =
    [const { AtomicU64::new(0) }; RareBranch::ALL.len()];

impl RareBranch {
    /// Counts one execution of the branch. Does nothing without the feature `enabled`.
    #[inline(always)]
    pub fn reach(self) {
        #[cfg(feature = "enabled")]
        COUNTS[self as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// Returns how often the nodes of this process have reached the branch.
    #[cfg(feature = "enabled")]
    pub fn count(self) -> u64 {
        COUNTS[self as usize].load(Ordering::Relaxed)
    }
}
