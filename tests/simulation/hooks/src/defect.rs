//! The defects that the simulation must find.

#[cfg(feature = "enabled")]
use std::sync::atomic::{AtomicBool, Ordering};

listed_enum! {
    /// A bug that the simulation adds to the product's behaviour, to show that its checks detect it.
    Defect:

    /// Unclean recovery elects the preferred replica, which is usually the last leader, and does not compare logs.
    ElectsLastLeader,
    /// Unclean recovery waits for a replica whose disk is empty.
    WaitsForWipedReplica,
    /// A partition leader accepts a transaction marker that arrives late.
    UnfencedMarkers,
    /// A producer snapshot keeps only the last batch of each producer.
    SnapshotKeepsLastBatch,
    /// A broker registers after a power failure as if it had shut down cleanly.
    TrustsPowerCut,
    /// A leader that is the only ISR member acknowledges a batch before its fsync.
    AcknowledgesUnsynced,
    /// The controller elects a replica outside the ISR and the ELR.
    ElectsUncleanly,
    /// The leader acknowledges a batch without waiting for the high watermark.
    AcknowledgesEarly,
    /// The leader's high watermark is its log end offset.
    LeaderCommitsAlone,
    /// A follower's high watermark is its log end offset.
    FollowerCommitsAlone,
    /// A follower truncates to its high watermark when the leader changes (KIP-101).
    TruncatesToHighWatermark,
    /// The leader does not compare the follower's last epoch with its own log.
    IgnoresDivergence,
    /// A follower does not truncate a log that has diverged.
    NeverTruncates,
    /// A leader appends a transactional batch without verifying it with the coordinator (KAFKA-14402).
    SkipsVerification,
    /// The coordinator does not retry a marker that has failed.
    SendsMarkersOnce,
    /// The coordinator completes a transaction when its first partition has the marker.
    CompletesEarly,
    /// A leader acknowledges a pending batch when it loses its leadership.
    AcknowledgesAfterLeaderChange,
    /// A new leader does not know the sequence numbers of its producers.
    ForgetsProducers,
    /// A leader ignores the ELR and commits records that an eligible replica lacks (KIP-966).
    IgnoresElr,
    /// EndTxn ignores its producer epoch and ends the open transaction (KAFKA-17754).
    EndsAnyTransaction,
    /// The coordinator responds and sends markers before its own record is committed.
    RespondsBeforeCommit,
    /// A replica deletes local segments whose upload is not committed.
    DeletesBeforeCommit,
    /// The controller accepts a manifest pointer regardless of its version and leader epoch.
    AcceptsStaleCommits,
    /// Garbage collection deletes the parts of an upload that has yet to be committed.
    CollectsUploadsInProgress,
    /// Garbage collection deletes nothing.
    LeaksObjects,
    /// A new leader does not compare its log with the committed end offset.
    LeaderIgnoresBucket,
    /// A follower starts at the committed end offset without the producer snapshot.
    BootstrapForgetsProducers,
    /// A scheduled record is delivered up to one second early.
    DeliversEarly,
    /// A batch is delivered before its progress record is committed.
    DeliversBeforeCommit,
    /// A batch is delivered without a producer ID, so the target cannot recognize a retry.
    DeliversWithoutProducerId,
    /// The log cleaner drops the keyless records of a schedule topic.
    CompactsLikeAnyTopic,
    /// The leader of `_schemas` issues an ID without reading to the log end.
    RegistersWithoutCatchUp,
    /// A follower keeps its log although the leader has removed tombstones after its end.
    IgnoresRemovalOffset,
    /// Followers adopt the log start offset of a leader that lacks old records.
    FollowsUnconfirmedStart,
    /// A replica that lacks old records neither copies the log again nor loses its leadership.
    KeepsIncompleteReplica,
    /// Data expires by a system clock that the other brokers have not confirmed.
    ExpiresBySystemClock,
    /// Scheduled records become due by a system clock that the other brokers have not confirmed.
    DeliversBySystemClock,
    /// A reassignment removes the old replicas before the remaining one has fsynced its log.
    ReassignsBeforeFsync,
    /// A disk counts as hung after one second, and loses its leaders even to equally slow disks.
    SlowDiskCountsAsHung,
    /// A follower with a full disk stops fetching, so it does not learn which records it may delete.
    FullFollowersStopFetching,
    /// A replica with a full disk leaves the ISR even if `min.insync.replicas` needs it.
    FullReplicasLeaveIsr,
    /// Garbage collection waits for a metadata backup that a full bucket rejects.
    CollectsOnlyAfterBackup,
    /// A voter whose disk was replaced creates a second cluster with the same ID.
    FormsSecondCluster,
    /// Client quotas apply to the broker's own writes.
    ThrottlesDeliveries,
    /// A lowered `max.message.bytes` applies to the broker's own writes.
    RejectsLargeDeliveries,
    /// A fetch session does not read an idle partition again when it receives records.
    IdlePartitionSleeps,
    /// A member receives a partition that its previous owner has not revoked (KIP-848).
    AssignsBeforeRevocation,
    /// A share partition does not deliver a released record again (KIP-932).
    SkipsReleasedRecord,
    /// A mirror continues at its log end offset without comparing its last batch with the source's.
    MirrorsWithoutComparing,
    /// A failover does not abort the open transactions.
    FailoverKeepsTransactions,
    /// A mirror copies a committed offset that is beyond its high watermark.
    MirrorsUncappedOffsets,
    /// All clusters allocate the same producer IDs.
    SharesProducerIds,
}

#[cfg(feature = "enabled")]
static INJECTED: [AtomicBool; Defect::ALL.len()] =
    [const { AtomicBool::new(false) }; Defect::ALL.len()];

#[cfg(feature = "enabled")]
impl Defect {
    /// Turns the defect on for all nodes, until the process exits.
    pub fn inject(self) {
        INJECTED[self as usize].store(true, Ordering::Relaxed);
    }

    /// Returns whether [`inject`](Self::inject) has been called for this defect.
    #[inline]
    pub fn is_injected(self) -> bool {
        INJECTED[self as usize].load(Ordering::Relaxed)
    }
}

#[cfg(not(feature = "enabled"))]
impl Defect {
    /// Returns `false`, because this build cannot inject defects.
    #[inline(always)]
    pub fn is_injected(self) -> bool {
        false
    }
}
