//! Checks for disks that are nearly full, offline or hung.

use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError};
use node_common::units::size;

use super::finding::{Check, Finding, Report};
use crate::disks::{self, Disk};

/// With less free space, one busy hour can fill the disk.
const FREE_PERCENT_MIN: i64 = 5;

/// The default of `barnabas.balance.disk.percent`, above which the balancer copies replicas to other brokers.
const FULL_PERCENT: i64 = 80;

/// Another log directory of the broker can take replicas if it is at most this full.
const SPARE_PERCENT: i64 = 60;

/// A broker that takes longer is skipped, so that it does not hide the disks of the others.
const BROKER_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn check(cluster: &Cluster) -> Result<Report, ClusterError> {
    let mut report = Report::default();
    for (broker, result) in disks::describe(cluster, cluster.brokers(), BROKER_TIMEOUT).await {
        match result {
            Ok(disks) => {
                report.findings.extend(disks.iter().filter_map(|disk| evaluate_disk(broker, disk)));
                report.findings.extend(evaluate_imbalance(broker, &disks));
            }
            Err(error) => report.skip(
                Check::Disks,
                format!("cannot list the log directories of broker {broker}: {error}"),
            ),
        }
    }
    Ok(report)
}

fn evaluate_disk(broker: i32, disk: &Disk) -> Option<Finding> {
    let Disk { directory: path, total_bytes, usable_bytes, is_offline, is_hung, .. } = disk;
    if *is_hung {
        let message = format!(
            "log directory {path} on broker {broker} is hung: its disk does not respond. Check the disk and the kernel \
             log; the directory returns to service when the disk responds"
        );
        return Some(Finding::problem(Check::Disks, message));
    }
    if *is_offline {
        let message = format!(
            "log directory {path} on broker {broker} is offline after an I/O error or a lack of space at \
             startup; check the broker's log, then add space or fix the disk and restart the broker"
        );
        return Some(Finding::problem(Check::Disks, message));
    }
    let total = *total_bytes.as_ref()?;
    let usable = *usable_bytes.as_ref()?;
    (usable < total / 100 * FREE_PERCENT_MIN).then(|| {
        let left = size(u64::try_from(usable).unwrap_or(0));
        let message = format!(
            "only {left} is free on the disk of {path} on broker {broker}, and a full disk rejects \
             new records; add space, or lower retention.ms or retention.bytes of the largest topics. \
             Retention deletes only whole segments, so a small partition may shrink only when all its \
             records have expired. Do not delete log files by hand"
        );
        Finding::problem(Check::Disks, message)
    })
}

/// Recommends a move between the log directories of a broker if one is full and another one has space.
fn evaluate_imbalance(broker: i32, disks: &[Disk]) -> Option<Finding> {
    let usage = disks.iter().filter_map(|disk| {
        let (total, usable) = disk.total_bytes.zip(disk.usable_bytes)?;
        Some((100 - usable.checked_div(total / 100)?, disk))
    });
    let (used, fullest) = usage.clone().max_by_key(|(used, _)| *used)?;
    let uncordoned = usage.filter(|(_, disk)| !disk.is_cordoned);
    let (spare_used, spare) = uncordoned.min_by_key(|(used, _)| *used)?;
    (used > FULL_PERCENT && spare_used <= SPARE_PERCENT).then(|| {
        let from = &fullest.directory;
        let to = &spare.directory;
        let message = format!(
            "{from} on broker {broker} is {used}% full, but {to} is only {spare_used}% full; move \
             large replicas with barnabas cluster log-dirs move TOPIC --broker {broker} --to {to}"
        );
        Finding::advice(Check::Disks, message)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recommends_a_move_to_an_emptier_directory() {
        let disk = |directory: &str, usable_gib: i64, is_cordoned| Disk {
            directory: directory.to_owned(),
            total_bytes: Some(100 << 30),
            usable_bytes: Some(usable_gib << 30),
            is_offline: false,
            is_hung: false,
            is_cordoned,
        };
        let message = |other| evaluate_imbalance(1, &[disk("/a", 15, false), other]);
        let found = message(disk("/b", 70, false)).unwrap().message;
        assert!(
            found.starts_with("/a on broker 1 is 85% full, but /b is only 30% full"),
            "{found}"
        );
        assert!(
            message(disk("/b", 70, true)).is_none() && message(disk("/b", 30, false)).is_none()
        );
    }

    #[test]
    fn reports_nearly_full_and_offline_disks() {
        let disk = |usable_bytes, is_offline| Disk {
            directory: "/srv".to_owned(),
            total_bytes: Some(100 << 30),
            usable_bytes,
            is_offline,
            is_hung: false,
            is_cordoned: false,
        };
        let message_for =
            |disk| evaluate_disk(1, &disk).map(|found| found.message).unwrap_or_default();
        assert_eq!(message_for(disk(Some(5 << 30), false)), "");
        assert_eq!(message_for(disk(None, false)), "");
        assert!(message_for(disk(Some(4 << 30), false)).starts_with("only 4.0 GiB is free"));
        assert!(message_for(disk(None, true)).contains("/srv on broker 1 is offline"));
    }
}
