//! Formats the tiered storage section of the cluster status.

use std::fmt::Write as _;

use broker_admin::tier::status::{BrokerStatus, TierStatus};

use crate::cli::output::size;
use crate::cli::style::{Style, counted};
use crate::cli::table::{Row, heading, table};
use crate::cli::zone::ZoneArgs;

pub(super) fn text(status: &TierStatus) -> String {
    let mut out = format!(
        "\nTiered storage: {} of {} in {}\n\n",
        size(status.usage.remote_bytes),
        counted(status.usage.partitions, "partition"),
        status.brokers.first().map_or("", |broker| broker.url.as_str()),
    );
    let mut rows = vec![heading(&["NODE", "UPLOADS", "PARTITIONS", "IN BUCKET", "UPLOAD LAG"])];
    rows.extend(status.brokers.iter().map(row));
    for (ids, state) in
        [(&status.disabled_brokers, "not configured"), (&status.unreachable_brokers, "unknown")]
    {
        rows.extend(ids.iter().map(|id| vec![id.to_string(), Style::Warning.paint(state)]));
    }
    table(&mut out, &rows);
    for BrokerStatus { id, suspended, unavailable, waiting, last_error, .. } in &status.brokers {
        // Writing to a string cannot fail.
        for reason in [unavailable, waiting].into_iter().flatten() {
            let _ = write!(out, "\nOn node {id}, {reason}\n");
        }
        if let Some(reason) = suspended {
            let _ = write!(out, "\nNode {id} does not upload: {reason}\n");
        } else if let Some(error) = last_error {
            let time = ZoneArgs::default().show(error.time_ms);
            let _ = write!(out, "\nLast error on node {id}, at {time}: {}\n", error.message);
        }
    }
    out
}

fn row(broker: &BrokerStatus) -> Row {
    let usage = &broker.usage;
    let state = if broker.suspended.is_some() {
        Style::Bad.paint("suspended")
    } else if usage.failing_partitions > 0 {
        Style::Bad.paint(format!("{} failing", usage.failing_partitions))
    } else if broker.missing_upload.is_some() {
        Style::Bad.paint("object missing")
    } else if broker.overdue_backup.is_some() {
        Style::Bad.paint("backup overdue")
    } else if usage.waiting_partitions > 0 {
        Style::Warning.paint(format!("{} waiting", usage.waiting_partitions))
    } else {
        Style::Good.paint("ok")
    };
    vec![
        broker.id.to_string(),
        state,
        usage.partitions.to_string(),
        size(usage.remote_bytes),
        format!("{} in {}", size(usage.lag_bytes), counted(usage.lag_segments, "segment")),
    ]
}
