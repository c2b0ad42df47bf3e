//! The cluster and the features without which a seed is unlikely to find a defect. Skipping other seeds only saves time.

use crate::run::plan::Feature::{self, *};
use crate::run::plan::Plan;

/// A condition for the plan, the features that it must have, and the names of the defects, separated by white space.
type Needs = (fn(&Plan) -> bool, &'static [Feature], &'static str);

fn any(_: &Plan) -> bool {
    true
}

fn cluster(plan: &Plan) -> bool {
    *plan.brokers.end() > 1
}

fn replicated(plan: &Plan) -> bool {
    plan.replication_factor > 1
}

fn unreplicated(plan: &Plan) -> bool {
    cluster(plan) && plan.replication_factor == 1
}

/// Each committed record has several copies.
fn redundant(plan: &Plan) -> bool {
    plan.min_insync_replicas > 1
}

/// A leader commits records without one of its followers.
fn spare(plan: &Plan) -> bool {
    plan.replication_factor > plan.min_insync_replicas
}

fn replicas<const COUNT: usize, const MIN_INSYNC: usize>(plan: &Plan) -> bool {
    (plan.replication_factor, plan.min_insync_replicas) == (COUNT, MIN_INSYNC)
}

fn keeps_local_records(plan: &Plan) -> bool {
    plan.local_retention_ms < 0
}

#[rustfmt::skip]
const NEEDS: &[Needs] = &[
    // Leaders and followers.
    (any, &[], "AcceptsAnyFetchSessionEpoch ServesUnknownLeaderEpoch"),
    (replicated, &[], "CountsFormerFollower"),
    (replicated, &[Tiering, BucketTransport], "AcknowledgesPointer"),
    (replicated, &[Kill], "EpochEndsAtLogEnd ComparesOnlyEndOffsets ServesOldLeaderEpoch ReportsStaleLatestOffset"),
    (replicated, &[NetworkPartition, Kill], "AcknowledgesEarly AcknowledgesAfterLeaderChange LeaderCommitsAlone
        IgnoresDivergence NeverTruncates TruncatesToHighWatermark ReadsBeyondHighWatermark"),
    (replicas::<2, 1>, &[Kill, DataLoss], "KeepsUnknownEpoch"),
    (spare, &[NetworkPartition, Kill], "IgnoresProposedIsr ForgetsUnconfirmedIsr ShrinksBeforeCommit
        JoinsBelowHighWatermark JoinsBeforeEpochStart"),
    (redundant, &[Kill], "CommitsBelowMinIsr ForgetsElr"),
    (replicated, &[DeleteRecords], "IgnoresLeaderStart"),
    (|it| it.replication_factor == 3, &[FollowerReads, NetworkPartition, Kill], "FollowerCommitsAlone"),
    (replicated, &[IdlePartitions], "ForgetsProducers IdlePartitionSleeps"),
    (redundant, &[Compaction, RestoreNode], "IgnoresRemovalOffset"),

    // The controller.
    (any, &[], "AcceptsStaleBrokerEpoch AdmitsRestartedReplica"),
    (replicated, &[], "AcceptsStalePartitionEpoch"),
    (replicated, &[Kill], "AcceptsStaleLeaderEpoch ElectsFencedReplica FencedBrokerStaysInIsr"),
    (replicated, &[Shutdown], "AdmitsFencedReplica"),
    (replicas::<2, 1>, &[Kill], "ElectsUncleanly IgnoresElr"),
    (|it| it.replication_factor == 2, &[PowerFailure], "ElectsLastLeader TrustsPowerCut KeepsRestartedInElr"),
    (|it| it.replication_factor == 1, &[PowerFailure], "KeepsLeaderEpoch"),
    (redundant, &[ReplaceNode], "WaitsForWipedReplica FormsSecondCluster"),
    (replicated, &[Reassign], "ReassignsBeforeCatchUp"),
    (unreplicated, &[Reassign, PowerFailure], "ReassignsBeforeFsync"),

    // Disks and clocks.
    (replicas::<1, 1>, &[PowerFailure, SlowDisk], "AcknowledgesUnsynced"),
    (replicas::<1, 1>, &[Shutdown], "SnapshotKeepsLastBatch"),
    (replicas::<2, 2>, &[PowerOutage, ReplaceNode, SlowDisk], "FollowerReportsUnsynced LeaderCommitsUnsynced"),
    (replicas::<3, 2>, &[PowerOutage, SlowDisk], "CountsSlowReplica"),
    (|it| replicas::<3, 2>(it) && !it.has(Reassign), &[DamageFile], "AcceptsShortSegment"),
    (replicated, &[SlowDisk], "SlowDiskCountsAsHung"),
    (redundant, &[FullDisk, DeleteRecords], "FullFollowersStopFetching FullReplicasLeaveIsr"),
    (any, &[ClockJump], "ExpiresBySystemClock"),

    // Producers and transactions.
    (any, &[], "AcceptsSequenceGap StartsEpochAtAnySequence AcceptsStaleProducerEpoch"),
    (any, &[Transactions], "ReadsOpenTransactions OmitsAbortedTransactions SkipsOffsetVerification AddsForFencedProducer
        InitKeepsEpoch InitKeepsTransaction InitRevivesFencedProducer EndKeepsEpoch ReversesDecision NeverTimesOut
        TimeoutKeepsEpoch CommitsAbortedOffsets MarkerReplacesLaterOffset IgnoresPendingOffsets"),
    (|it| !it.has(ClockJump), &[Transactions], "AcceptsStaleMarkerEpoch AcceptsStaleCoordinatorEpoch RepeatedMarkerEndsNext"),
    (any, &[Transactions, Kill], "ForgetsTimeouts ForgetsPrepared"),
    (any, &[Transactions, UnreliableNetwork], "SkipsVerification EndsAnyTransaction"),
    (cluster, &[Transactions, UnreliableNetwork], "UnfencedMarkers"),
    (cluster, &[Transactions, NetworkPartition], "VerificationOutlivesMarker AddsWhileCompleting"),
    (replicated, &[Transactions, NetworkPartition], "SendsMarkersOnce CompletesEarly RespondsBeforeCommit
        StableBeforeMarkerCommits"),

    // Groups.
    (replicated, &[ConsumerGroup, Kill], "LoadsToHighWatermark"),
    (redundant, &[ConsumerGroup, Kill, NetworkPartition], "ServesUncommittedLoad"),
    (|it| !it.has(ConsumerGroup), &[ClassicGroup], "CommitsInOldGeneration HeartbeatsInOldGeneration SyncsInOldGeneration
        TrustsInstanceId"),
    (any, &[ConsumerGroup], "AssignsBeforeRevocation RevokesWithoutAcknowledgement AcceptsStaleMemberEpoch
        CommitsRevokedPartition CommitsForRemovedMember FetchesWithStaleEpoch ReplacesActiveInstance KeepsExpiredMember"),
    (any, &[ConsumerGroup, Transactions], "TransactionIgnoresMember"),
    (any, &[ConsumerGroup, AddPartitions], "SkipsNewPartitions"),
    (any, &[StreamsGroup], "RunsTaskTwice"),
    (any, &[ShareGroup], "SkipsReleasedRecord ReleaseFreesKey DeliversLockedRecord AcknowledgesForOtherMember
        NeverExpiresLocks IgnoresDeliveryLimit AcceptsAnyShareSessionEpoch WritesStaleShareState"),
    (any, &[ShareGroup, Kill], "NewLeaderForgetsKeys ForgetsDeliveryCount AcknowledgesUnpersisted"),
    (replicated, &[ShareGroup, Kill], "WritesForFormerShareLeader"),

    // Tiered storage.
    (any, &[Tiering], "CollectsUploadsInProgress LeaksObjects"),
    (|it| !keeps_local_records(it), &[Tiering, BucketFaults], "DeletesBeforeCommit"),
    (replicated, &[Tiering, BucketFaults, NetworkPartition], "AcceptsStaleCommits"),
    (|it| it.mixes_tiering, &[Tiering, BucketFaults], "CollectsOnlyAfterBackup"),
    (|it| unreplicated(it) && keeps_local_records(it), &[Tiering, DataLoss, RestoreNode], "LeaderIgnoresBucket"),
    (any, &[Tiering, Transactions, DataLoss, RestoreNode], "LeaderKeepsLostMarkers"),
    (|it| redundant(it) && !it.mixes_tiering, &[Tiering, ReplaceNode], "BootstrapForgetsProducers"),
    (any, &[Restores], "RestoresOnlyBackedUpUploads ReusesLeaderEpochs"),

    // Other features.
    (any, &[ScheduledDelivery], "DeliversEarly CompactsLikeAnyTopic ThrottlesDeliveries RejectsLargeDeliveries"),
    (replicated, &[ScheduledDelivery, NetworkPartition], "DeliversBeforeCommit DeliversWithoutProducerId"),
    (replicated, &[Schemas, NetworkPartition], "RegistersWithoutCatchUp"),
    (any, &[Mirroring], "MirrorsUncappedOffsets PromotesWithoutFence SharesProducerIds MirrorsShareOffsetAhead
        RepairStartsOver"),
    (any, &[Mirroring, DataLoss], "MirrorsWithoutComparing"),
    (any, &[Mirroring, Transactions], "FailoverKeepsTransactions ReturnKeepsOffsets"),
    (any, &[Mirroring, Compaction], "RepairReplacesNewerValues"),
];

/// Returns the condition for the plan and the features that a defect needs.
pub(super) fn of(defect: &str) -> (fn(&Plan) -> bool, &'static [Feature]) {
    let row = NEEDS.iter().find(|row| row.2.split_whitespace().any(|name| name == defect));
    let (is_suitable, features, _) = *row.expect("`./test tidy` checks that each defect has a row");
    (is_suitable, features)
}
