//! Consumes as a member of a share group.
//!
//! A record is acknowledged only after it has been read from stdout, and all other acquired records are released.
//! Delivery is therefore at-least-once.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _};

use broker_client::cluster::Cluster;
use broker_records::consumer::Subscription;
use broker_records::consumer::share::{Acknowledgement, Acquired, ShareConsumer};
use tokio::time::timeout;

use super::fetch_loop::OutageReport;
use super::resolve_topics;
use super::stop::StopSignal;
use crate::cli::failure::{Failure, FailureKind};
use crate::cli::output::print_stderr;
use broker_records::print::Printer;
use broker_records::print::delivery::{DRAIN_TIMEOUT, StdoutWriter};

/// The number of records that one fetch acquires. It equals the default of Kafka's `max.poll.records`.
const RECORDS_MAX: i32 = 500;

pub(super) async fn consume(
    cluster: &Cluster,
    (group, subscription): (&str, &Subscription),
    outcome: Acknowledgement,
    output: (&mut Printer, &StdoutWriter),
    mut stop: StopSignal,
) -> Result<(), Failure> {
    let topics = resolve_topics(cluster, subscription).await?;
    let member_id = storage::random_id::random_uuid()?;
    let mut consumer = tokio::select! {
        joined = ShareConsumer::join(cluster, group, member_id, topics) => joined?,
        () = stop.reached() => return Ok(()),
    };
    if io::stderr().is_terminal() {
        print_stderr(&format!(
            "joined share group {group}; press Ctrl-C to stop. A new group starts at the end of each \
             topic, unless its share.auto.offset.reset is earliest"
        ));
    }
    let result = read(&mut consumer, outcome, output, &mut stop).await;
    // Leaving is only an optimization, because the session would expire anyway.
    let _ = timeout(DRAIN_TIMEOUT, consumer.leave()).await;
    result
}

async fn read(
    consumer: &mut ShareConsumer,
    outcome: Acknowledgement,
    (printer, delivery): (&mut Printer, &StdoutWriter),
    stop: &mut StopSignal,
) -> Result<(), Failure> {
    let mut outage_report = OutageReport::Pending;
    while !printer.is_full() {
        let left = printer.left().and_then(|left| i32::try_from(left).ok());
        let records_max = left.map_or(RECORDS_MAX, |left| left.min(RECORDS_MAX));
        let acquired = tokio::select! {
            acquired = consumer.acquire(records_max) => acquired?,
            () = stop.reached() => return Ok(()),
        };
        let outage = consumer.stall().map(|stall| (&stall.error, stall.since.elapsed()));
        outage_report = outage_report.update(outage);
        let Some(acquired) = acquired else { continue };
        delivery.reset(BTreeMap::new());
        let is_stopped = tokio::select! {
            biased;
            () = stop.reached() => true,
            printed = print(&acquired, printer, delivery) => match printed {
                Ok(()) => false,
                Err(Failure { kind: FailureKind::Closed, .. }) => true,
                Err(failure) => return Err(failure),
            }
        };
        printer.pause(delivery);
        delivery.finish().await;
        // A reader such as `head` discards part of its last read, so it is unknown which records it has used.
        if !printer.is_full() && delivery.is_reader_gone().await {
            return Ok(());
        }
        let processed = delivery.consumed();
        let acknowledge = consumer.acknowledge(&acquired, &processed, outcome);
        let error = if is_stopped {
            let result = timeout(DRAIN_TIMEOUT, acknowledge).await;
            result.map_or(Some("timed out".to_owned()), |done| done.err().map(|e| e.to_string()))
        } else {
            acknowledge.await.err().map(|error| error.to_string())
        };
        if let Some(error) = error {
            let message = format!(
                "cannot acknowledge the last records: {error}; the group will deliver them again"
            );
            if is_stopped || printer.is_full() {
                return Err(Failure::new(message));
            }
            print_stderr(&message);
        }
        if is_stopped {
            break;
        }
    }
    Ok(())
}

/// Prints the acquired records and waits until the reader has consumed them.
async fn print(
    acquired: &Acquired,
    printer: &mut Printer,
    delivery: &StdoutWriter,
) -> Result<(), Failure> {
    for range in &acquired.ranges {
        // A later range would advance the position past the records that were not printed.
        if printer.is_full() {
            break;
        }
        printer.print(&range.topic, &range.records, delivery).await?;
    }
    delivery.write().await?;
    delivery.wait_until_drained().await;
    Ok(())
}
