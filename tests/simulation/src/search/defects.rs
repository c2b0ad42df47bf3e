//! Shows that the checks can fail, by finding each injected defect with random seeds.

use simulation_hooks::DEFECTS;

use super::seeds::Search;
use super::{Changes, NO_HOOKS, Range};
use crate::run::plan::{Feature, Plan};

/// One of [`DEFECTS`].
pub(super) type Defect = &'static str;

/// The defects that need `--with mirroring`.
const MIRRORING: &[Defect] = &[
    "MirrorsWithoutComparing",
    "FailoverKeepsTransactions",
    "MirrorsUncappedOffsets",
    "PromotesWithoutFence",
    "SharesProducerIds",
    "MirrorsShareOffsetAhead",
    "RepairStartsOver",
    "RepairReplacesNewerValues",
    "ReturnKeepsOffsets",
];

/// The defects that need `--with restores`.
const RESTORES: &[Defect] = &["RestoresOnlyBackedUpUploads", "ReusesLeaderEpochs"];

pub(super) fn parse(name: &str) -> Result<Defect, String> {
    let all = all()?;
    let found = all.iter().find(|defect| **defect == name);
    found.copied().ok_or_else(|| format!("expected one of {}", all.join(", ")))
}

fn all() -> Result<&'static [Defect], &'static str> {
    if DEFECTS.is_empty() { Err(NO_HOOKS) } else { Ok(DEFECTS) }
}

pub(super) fn find_all(selected: &[Defect], range: Range) -> Result<(), String> {
    let defects = if selected.is_empty() { all()? } else { selected };
    let missed: Vec<_> = defects.iter().filter(|defect| !find(defect, range)).collect();
    if missed.is_empty() { Ok(()) } else { Err(format!("no seed finds {missed:?}")) }
}

fn find(defect: Defect, range: Range) -> bool {
    let scenarios = [(MIRRORING, Feature::Mirroring), (RESTORES, Feature::Restores)];
    let with = scenarios.iter().filter(|it| it.0.contains(&defect)).map(|it| it.1).collect();
    let changes = Changes { with, defect: Some(defect), ..Changes::default() };
    let totals =
        Search { range, changes, time: None, failures_max: 1 }.run(|plan| can_show(defect, plan));
    let found = totals.failed.first();
    match found {
        Some(seed) => {
            println!("{defect} is found by seed {seed}, after {} others", totals.passed)
        }
        None => println!("{defect} is NOT found by {} seeds", totals.passed),
    }
    found.is_some()
}

/// Returns whether a plan has the features and the replicas that a defect needs. Skipping other seeds only saves time.
fn can_show(defect: Defect, plan: &Plan) -> bool {
    use Feature::*;
    let (replicas, min_insync) = (plan.replication_factor, plan.min_insync_replicas);
    let is_cluster = *plan.brokers.end() > 1;
    let (is_possible, features): (bool, &[Feature]) = match defect {
        "ElectsLastLeader" | "TrustsPowerCut" => (replicas == 2, &[PowerFailure]),
        "WaitsForWipedReplica" | "FormsSecondCluster" => (min_insync > 1, &[ReplaceNode]),
        "AcknowledgesUnsynced" => (replicas == 1, &[PowerFailure, SlowDisk]),
        "FollowerReportsUnsynced" | "LeaderCommitsUnsynced" => {
            ((replicas, min_insync) == (2, 2), &[PowerOutage, ReplaceNode, SlowDisk])
        }
        "ElectsUncleanly" | "IgnoresElr" => ((replicas, min_insync) == (2, 1), &[Kill]),
        "AcknowledgesEarly"
        | "LeaderCommitsAlone"
        | "IgnoresDivergence"
        | "NeverTruncates"
        | "AcknowledgesAfterLeaderChange"
        | "TruncatesToHighWatermark" => (replicas > 1, &[NetworkPartition, Kill]),
        "FollowerCommitsAlone" => (replicas == 3, &[FollowerReads, NetworkPartition, Kill]),
        "ForgetsProducers" | "IdlePartitionSleeps" => (replicas > 1, &[IdlePartitions]),
        "SnapshotKeepsLastBatch" => (replicas == 1, &[Shutdown]),
        "IgnoresRemovalOffset" => (min_insync > 1, &[Compaction, RestoreNode]),
        "AcceptsShortSegment" => {
            ((replicas, min_insync) == (3, 2) && !plan.has(Reassign), &[DamageFile])
        }
        "UnfencedMarkers" => (is_cluster, &[Transactions, UnreliableNetwork]),
        "SkipsVerification" | "EndsAnyTransaction" => (true, &[Transactions, UnreliableNetwork]),
        "SendsMarkersOnce" | "CompletesEarly" | "RespondsBeforeCommit" => {
            (replicas > 1, &[Transactions, NetworkPartition])
        }
        "AssignsBeforeRevocation" => (true, &[ConsumerGroup]),
        "SkipsReleasedRecord" | "ReleaseFreesKey" => (true, &[ShareGroup]),
        "NewLeaderForgetsKeys" => (true, &[ShareGroup, Kill]),
        "SkipsNewPartitions" => (true, &[ConsumerGroup, AddPartitions]),
        "DeletesBeforeCommit" => (plan.local_retention_ms >= 0, &[Tiering, BucketFaults]),
        "AcceptsStaleCommits" => (replicas > 1, &[Tiering, BucketFaults, NetworkPartition]),
        "CollectsUploadsInProgress" | "LeaksObjects" => (true, &[Tiering]),
        "CollectsOnlyAfterBackup" => (plan.mixes_tiering, &[Tiering, BucketFaults]),
        "LeaderIgnoresBucket" => (
            is_cluster && replicas == 1 && plan.local_retention_ms < 0,
            &[Tiering, DataLoss, RestoreNode],
        ),
        "LeaderKeepsLostMarkers" => (true, &[Tiering, Transactions, DataLoss, RestoreNode]),
        "BootstrapForgetsProducers" => {
            (min_insync > 1 && !plan.mixes_tiering, &[Tiering, ReplaceNode])
        }
        "DeliversEarly"
        | "CompactsLikeAnyTopic"
        | "ThrottlesDeliveries"
        | "RejectsLargeDeliveries" => (true, &[DelayedDelivery]),
        "DeliversBeforeCommit" | "DeliversWithoutProducerId" => {
            (replicas > 1, &[DelayedDelivery, NetworkPartition])
        }
        "RegistersWithoutCatchUp" => (replicas > 1, &[Schemas, NetworkPartition]),
        "KeepsIncompleteReplica" | "FollowsUnconfirmedStart" => {
            (min_insync > 1 && plan.local_retention_ms < 0, &[Tiering, ToggleTiering, ReplaceNode])
        }
        "MirrorsWithoutComparing" => (true, &[DataLoss]),
        "FailoverKeepsTransactions" | "ReturnKeepsOffsets" => (true, &[Transactions]),
        "RepairReplacesNewerValues" => (true, &[Compaction]),
        _ if MIRRORING.contains(&defect) || RESTORES.contains(&defect) => (true, &[]),
        "ExpiresBySystemClock" => (true, &[ClockJump]),
        "ReassignsBeforeFsync" => (is_cluster && replicas == 1, &[Reassign, PowerFailure]),
        "SlowDiskCountsAsHung" => (replicas > 1, &[SlowDisk]),
        "FullFollowersStopFetching" | "FullReplicasLeaveIsr" => {
            (min_insync > 1, &[FullDisk, DeleteRecords])
        }
        _ => panic!("add the defect {defect} to `can_show`"),
    };
    is_possible && !hides_loss(plan, features) && features.iter().all(|it| plan.has(*it))
}

/// Returns whether a plan prevents or permits a loss of records through a feature that the defect does not need.
fn hides_loss(plan: &Plan, needed: &[Feature]) -> bool {
    [Feature::PowerOutage, Feature::DataLoss].iter().any(|it| plan.has(*it) && !needed.contains(it))
}
