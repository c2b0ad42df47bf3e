//! Checks for stalled or lagging consumer groups, using two lag samples, and for share groups with an unusable DLQ.

use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError};
use node_common::{shell, units};

use super::finding::{Check, Finding, Report};
use crate::configs::{self, ConfigTarget};
use crate::dead_letters;
use crate::groups::{self, GroupLag};

/// Longer than the default `auto.commit.interval.ms` of 5 s.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(6);

/// A larger lag that is not shrinking is a problem.
const LAG_MAX: i64 = 10_000;

/// A larger time lag that is not shrinking is reported, however few records it covers.
const TIME_LAG_MS_MAX: i64 = 15 * 60_000;

/// The state of a group that has offsets and no members.
const EMPTY: &str = "Empty";

pub(super) async fn check(cluster: &Cluster) -> Result<Report, ClusterError> {
    let all = groups::list(cluster).await?;
    let mut findings = Vec::new();
    let mut names = Vec::new();
    for entry in all {
        if entry.protocol == "share" {
            findings.extend(check_dlq(cluster, &entry.group).await);
        }
        if entry.reads_partitions() {
            names.push(entry.group);
        }
    }
    let before = groups::lag(cluster, &names).await?;
    let (idle, active): (Vec<GroupLag>, Vec<GroupLag>) = before
        .into_iter()
        .filter(|entry| entry.lag > Some(0))
        .partition(|entry| entry.state == EMPTY);
    findings.extend(idle.iter().map(inactive_group));
    if !active.is_empty() {
        tokio::time::sleep(SAMPLE_INTERVAL).await;
        let names: Vec<String> = active.iter().map(|entry| entry.group.clone()).collect();
        let after = groups::lag(cluster, &names).await?;
        findings.extend(
            active.iter().zip(&after).filter_map(|(before, after)| evaluate(before, after)),
        );
    }
    Ok(findings.into())
}

/// Reports a share group whose DLQ topic cannot accept records.
async fn check_dlq(cluster: &Cluster, group: &str) -> Option<Finding> {
    let resource = ConfigTarget::Group(group.to_owned());
    let topic = configs::value(cluster, &resource, "errors.deadletterqueue.topic.name").await;
    let topic = topic.filter(|topic| !topic.is_empty())?;
    let reason = dead_letters::check_dlq_topic(cluster, &topic).await.ok()??;
    Some(Finding::problem(
        Check::Groups,
        format!("topic {topic} cannot receive the DLQ records of group {group}: {reason}"),
    ))
}

/// Reports a group that has lag but no members.
fn inactive_group(group: &GroupLag) -> Finding {
    let (name, lag) = (shell::quote(&group.group), group.lag.unwrap_or_default());
    let message = format!(
        "group {name} has no members and a lag of {lag} records; start its consumers, or delete \
         it with barnabas group delete {}",
        shell::operand(&group.group)
    );
    Finding::advice(Check::Groups, message)
}

/// Compares two lag samples of an active group.
fn evaluate(before: &GroupLag, after: &GroupLag) -> Option<Finding> {
    let (name, seconds) = (shell::quote(&after.group), SAMPLE_INTERVAL.as_secs());
    let (lag_before, lag) = (before.lag?, after.lag?);
    let is_far = lag > LAG_MAX;
    let message = if lag > 0 && committed_total(before) == committed_total(after) {
        format!(
            "group {name} has committed no progress in {seconds} s and has a lag of {lag} \
             records; check its consumers (barnabas group describe {}), unless they commit \
             less often than that",
            shell::operand(&after.group)
        )
    } else if is_far && lag >= lag_before {
        format!(
            "group {name} is falling behind, with a lag of {lag} records; start more consumers, \
             up to one per partition"
        )
    } else if let Some((earlier_ms, time_ms)) = before.time_lag_ms.zip(after.time_lag_ms)
        && time_ms > TIME_LAG_MS_MAX.max(earlier_ms)
    {
        let message = format!(
            "group {name} has a growing time lag of {}; find the slow partition with barnabas \
             group describe {}",
            units::age(time_ms),
            shell::operand(&after.group)
        );
        return Some(Finding::advice(Check::Groups, message));
    } else {
        return None;
    };
    Some(if is_far {
        Finding::problem(Check::Groups, message)
    } else {
        Finding::advice(Check::Groups, message)
    })
}

/// Sums the committed offsets of all partitions.
fn committed_total(group: &GroupLag) -> i64 {
    let partitions = group.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.filter_map(|entry| entry.committed_offset).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::groups::{PartitionLag, TopicLag};

    fn group(committed: i64, end: i64) -> GroupLag {
        let lag = Some(end - committed);
        let partition = PartitionLag {
            is_leaderless: false,
            partition: 0,
            committed_offset: Some(committed),
            end_offset: Some(end),
            lag,
            time_lag_ms: None,
            member: None,
            members: 0,
        };
        let topic =
            TopicLag { topic: "t".to_owned(), lag, time_lag_ms: None, partitions: vec![partition] };
        GroupLag {
            group: "g".to_owned(),
            state: "Stable".to_owned(),
            lag,
            time_lag_ms: None,
            topics: vec![topic],
        }
    }

    #[test]
    fn reports_a_large_time_lag_only_while_it_grows() {
        let at = |offset, ms| GroupLag { time_lag_ms: Some(ms), ..group(offset, 9) };
        assert!(evaluate(&at(1, 3_600_000), &at(2, 3_606_000)).is_some());
        assert!(evaluate(&at(1, 3_600_000), &at(2, 3_000_000)).is_none());
        assert!(evaluate(&at(1, 1_000), &at(2, 7_000)).is_none());
    }

    #[test]
    fn reports_stalled_and_lagging_groups() {
        use super::super::finding::Level::{Advice, Problem};
        let level = |before: (i64, i64), after: (i64, i64)| {
            let finding = evaluate(&group(before.0, before.1), &group(after.0, after.1));
            finding.map(|entry| entry.level)
        };
        // There is no lag.
        assert_eq!(level((5, 5), (5, 5)), None);
        // The group keeps up or catches up.
        assert_eq!(level((5, 9), (9, 13)), None);
        assert_eq!(level((0, 90_000), (50_000, 90_000)), None);
        assert_eq!(level((5, 9), (5, 9)), Some(Advice));
        assert_eq!(level((5, 90_000), (5, 90_000)), Some(Problem));
        assert_eq!(level((0, 20_000), (10, 30_000)), Some(Problem));
    }
}
