//! The loop that fetches records and prints them.

use std::time::Duration;

use broker_client::cluster::ClusterError;
use broker_client::consumer::Consumer;
use broker_client::consumer::offsets::Place;

use super::delivery::Delivery;
use super::printer::Printer;
use crate::cli::failure::Failure;
use crate::cli::output::complain;
use crate::cli::zone::now_ms;

/// Where reading ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cli) enum Until {
    Never,
    Place(Place),
    /// At a timestamp in ms that was in the future when the command started.
    Later(i64),
}

impl Until {
    /// Returns whether the consumer waits for records that have not been produced yet.
    pub(super) fn is_to_come(self) -> bool {
        !matches!(self, Self::Place(_))
    }
}

/// Shorter outages are normal leader changes and are not reported.
const ABSENCE_SAID_AFTER: Duration = Duration::from_secs(1);

/// Whether the current outage has been reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Absence {
    Unsaid,
    Said,
}

impl Absence {
    /// Reports each outage once. `outage` holds its error and duration so far.
    pub(super) fn tell(self, trouble: Option<(&ClusterError, Duration)>) -> Self {
        match (self, trouble) {
            (_, None) => Self::Unsaid,
            (Self::Unsaid, Some((error, lasted))) if lasted >= ABSENCE_SAID_AFTER => {
                complain(&format!("{error}; retrying until the cluster recovers"));
                Self::Said
            }
            (said, Some(_)) => said,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    More,
    Ended,
}

pub(super) struct Reading<'a> {
    consumer: Consumer,
    printer: &'a mut Printer,
    delivery: &'a Delivery,
    /// The time at which to resolve the end offsets.
    ends_at: Option<i64>,
    absence: Absence,
}

impl<'a> Reading<'a> {
    pub(super) fn new(
        consumer: Consumer,
        (printer, delivery): (&'a mut Printer, &'a Delivery),
        until: Until,
    ) -> Self {
        let ends_at = match until {
            Until::Later(time) => Some(time),
            Until::Never | Until::Place(_) => None,
        };
        printer.before_ms = ends_at;
        let consumer = if until.is_to_come() { consumer.following() } else { consumer };
        Self { consumer, printer, delivery, ends_at, absence: Absence::Unsaid }
    }

    /// Prints records until the end. If the future is dropped early, a new loop is needed to continue.
    pub(super) async fn print(mut self) -> Result<(), Failure> {
        while self.step().await? == Step::More {}
        Ok(())
    }

    /// Prints the next fetched records. Returns after half a second if there are none.
    async fn step(&mut self) -> Result<Step, Failure> {
        let Some(fetched) = self.consumer.next().await? else { return Ok(Step::Ended) };
        let trouble = self.consumer.trouble();
        let trouble = trouble.map(|trouble| (&trouble.error, trouble.since.elapsed()));
        self.absence = self.absence.tell(trouble);
        for one in &fetched {
            self.printer.print(one, self.delivery).await?;
        }
        self.delivery.write().await?;
        if let Some(silence) = &self.printer.silence {
            silence.falls();
        }
        if self.printer.is_full() {
            return Ok(Step::Ended);
        }
        if let Some(time) = self.ends_at.take_if(|time| *time <= now_ms()) {
            self.consumer.end_at(Place::Time(time)).await?;
        }
        Ok(Step::More)
    }
}
