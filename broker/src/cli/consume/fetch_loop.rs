//! The loop that fetches records and prints them.

use std::time::Duration;

use broker_client::cluster::ClusterError;
use broker_records::consumer::Consumer;
use broker_records::offsets::Position;

use crate::cli::failure::Failure;
use crate::cli::output::print_stderr;
use crate::cli::zone::now_ms;
use broker_records::print::Printer;
use broker_records::print::delivery::StdoutWriter;

/// Where reading ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cli) enum Until {
    Never,
    Position(Position),
    /// At a timestamp in ms that was in the future when the command started.
    Later(i64),
}

impl Until {
    /// Returns whether the consumer waits for records that have not been produced yet.
    pub(super) fn is_following(self) -> bool {
        !matches!(self, Self::Position(_))
    }
}

/// Shorter outages are normal leader changes and are not reported.
const REPORT_OUTAGE_AFTER: Duration = Duration::from_secs(1);

/// Whether the current outage has been reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OutageReport {
    Pending,
    Printed,
}

impl OutageReport {
    /// Reports each outage once. `outage` holds its error and duration so far.
    pub(super) fn update(self, outage: Option<(&ClusterError, Duration)>) -> Self {
        match (self, outage) {
            (_, None) => Self::Pending,
            (Self::Pending, Some((error, lasted))) if lasted >= REPORT_OUTAGE_AFTER => {
                print_stderr(&format!("{error}; retrying until the cluster recovers"));
                Self::Printed
            }
            (state, Some(_)) => state,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LoopState {
    More,
    Ended,
}

pub(super) struct FetchLoop<'a> {
    consumer: Consumer,
    printer: &'a mut Printer,
    delivery: &'a StdoutWriter,
    /// The time at which to resolve the end offsets.
    ends_at: Option<i64>,
    outage_report: OutageReport,
}

impl<'a> FetchLoop<'a> {
    pub(super) fn new(
        consumer: Consumer,
        (printer, delivery): (&'a mut Printer, &'a StdoutWriter),
        until: Until,
    ) -> Self {
        let ends_at = match until {
            Until::Later(time) => Some(time),
            Until::Never | Until::Position(_) => None,
        };
        printer.before_ms = ends_at;
        let consumer = if until.is_following() { consumer.following() } else { consumer };
        Self { consumer, printer, delivery, ends_at, outage_report: OutageReport::Pending }
    }

    /// Prints records until the end. If the future is dropped early, a new loop is needed to continue.
    pub(super) async fn print(mut self) -> Result<(), Failure> {
        while self.step().await? == LoopState::More {}
        Ok(())
    }

    /// Prints the next fetched records. Returns after half a second if there are none.
    async fn step(&mut self) -> Result<LoopState, Failure> {
        let Some(fetched) = self.consumer.next().await? else { return Ok(LoopState::Ended) };
        let outage = self.consumer.stall();
        let outage = outage.map(|outage| (&outage.error, outage.since.elapsed()));
        self.outage_report = self.outage_report.update(outage);
        for (topic, records) in &fetched {
            self.printer.print(topic, records, self.delivery).await?;
        }
        self.delivery.write().await?;
        if let Some(idle_timer) = &self.printer.idle_timer {
            idle_timer.resume();
        }
        if self.printer.is_full() {
            return Ok(LoopState::Ended);
        }
        if let Some(time) = self.ends_at.take_if(|time| *time <= now_ms()) {
            self.consumer.end_at(Position::Time(time)).await?;
        }
        Ok(LoopState::More)
    }
}
