//! Derives the times of writes from successive observations of one topic. It reads no clock.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::json_api::mirror::writes::{ProducerSample, ProducerWrites, Writes};
use node_common::sort::OrderBy as _;
use tokio::time::Instant;

/// The writes to a topic with more producers are not attributed to them.
const TRACKED_MAX: usize = 10_000;

/// The number of producers that the status lists for a topic.
const LISTED_MAX: usize = 20;

/// The producers of all partitions of a topic, by producer ID.
pub(super) type Producers = BTreeMap<i64, ProducerSample>;

/// Adds the state of a producer in one partition.
pub(super) fn add_sample(producers: &mut Producers, id: i64, sample: ProducerSample) {
    let total = producers.entry(id).or_default();
    total.position = total.position.saturating_add(sample.position);
    total.is_local |= sample.is_local;
    total.has_open_transaction |= sample.has_open_transaction;
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[derive(Clone, Copy, Debug)]
struct Observation {
    offsets: i64,
    /// The arrival of the first response with these offsets.
    since: Instant,
    /// When the latest successful request was sent.
    until: Instant,
}

#[derive(Debug, Default)]
struct Producer {
    sample: ProducerSample,
    wrote_at: Option<Instant>,
    is_looked_up: bool,
    transactional_id: Option<String>,
}

/// The observed writes to a topic in one cluster.
#[derive(Debug, Default)]
pub(super) struct History {
    latest: Option<Observation>,
    has_written: bool,
    error: Option<String>,
    /// `None` if there is no earlier state with which the producers can be compared.
    producers: Option<BTreeMap<i64, Producer>>,
    /// Whether `producers` was read after the last change of the offsets.
    has_current_producers: bool,
}

impl History {
    /// Records the result of a request for the sum of the end offsets. A write during an outage is dated at its end.
    pub(super) fn observe_offsets(
        &mut self,
        result: Result<i64, String>,
        sent: Instant,
        received: Instant,
    ) {
        self.error = result.as_ref().err().cloned();
        let Ok(offsets) = result else { return };
        let same = self.latest.filter(|it| it.offsets == offsets);
        if same.is_none() {
            self.has_written = self.latest.is_some();
            self.has_current_producers = false;
        }
        let since = same.map_or(received, |it| it.since);
        self.latest = Some(Observation { offsets, since, until: sent });
    }

    pub(super) fn needs_producers(&self) -> bool {
        self.error.is_none() && !self.has_current_producers
    }

    /// Attributes the last change of the offsets to the producers that have ended a transaction, or whose position has
    /// grown. A position shrinks when a partition expires the producer.
    pub(super) fn observe_producers(&mut self, samples: Producers) {
        self.has_current_producers = true;
        let mut previous = self.producers.take();
        if samples.len() > TRACKED_MAX {
            return;
        }
        let mut producers = BTreeMap::new();
        for (id, sample) in samples {
            let known = previous.as_mut().and_then(|it| it.remove(&id));
            let has_written = match &known {
                Some(Producer { sample: old, .. }) => {
                    sample.position > old.position
                        || (old.has_open_transaction && !sample.has_open_transaction)
                }
                None => previous.is_some() && sample.is_local,
            };
            let mut producer = Producer { sample, ..known.unwrap_or_default() };
            if has_written {
                producer.wrote_at = self.latest.map(|it| it.since);
            }
            producers.insert(id, producer);
        }
        self.producers = Some(producers);
    }

    fn listed(&self) -> Vec<(i64, &Producer)> {
        let mut listed: Vec<_> =
            self.producers.iter().flatten().map(|(id, producer)| (*id, producer)).collect();
        listed.retain(|(_, it)| it.wrote_at.is_some() || it.sample.has_open_transaction);
        listed.order_by_key(|(_, it)| Reverse((it.sample.has_open_transaction, it.wrote_at)));
        listed.truncate(LISTED_MAX);
        listed
    }

    pub(super) fn unnamed(&self) -> Vec<i64> {
        self.listed().into_iter().filter(|(_, it)| !it.is_looked_up).map(|(id, _)| id).collect()
    }

    /// Stores the transactional IDs that were found for [`Self::unnamed`].
    pub(super) fn name(&mut self, names: &BTreeMap<i64, String>) {
        for id in self.unnamed() {
            if let Some(producer) = self.producers.as_mut().and_then(|it| it.get_mut(&id)) {
                producer.is_looked_up = true;
                producer.transactional_id = names.get(&id).cloned();
            }
        }
    }

    pub(super) fn report(&self) -> Writes {
        let error = self.error.clone();
        let Some(latest) = self.latest else { return Writes { error, ..Writes::default() } };
        let idle_ms = |since: Instant| millis(latest.until.saturating_duration_since(since));
        let producers = self.listed().into_iter().map(|(producer_id, it)| ProducerWrites {
            producer_id,
            transactional_id: it.transactional_id.clone(),
            idle_ms: it.wrote_at.map(idle_ms),
            has_open_transaction: it.sample.has_open_transaction,
        });
        Writes {
            offsets: latest.offsets,
            idle_ms: idle_ms(latest.since),
            has_written: self.has_written,
            producers: producers.collect(),
            error,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_observed_growth_is_a_write_and_an_outage_is_not_idle_time() {
        let start = Instant::now();
        let mut history = History::default();
        let mut observe = |seconds, offsets: Result<i64, String>, positions: &[(i64, i64)]| {
            let at = start + Duration::from_secs(seconds);
            history.observe_offsets(offsets, at, at);
            if history.needs_producers() {
                let sample =
                    |position| ProducerSample { position, is_local: true, ..Default::default() };
                history
                    .observe_producers(positions.iter().map(|it| (it.0, sample(it.1))).collect());
            }
            let report = history.report();
            let ids: Vec<i64> = report.producers.iter().map(|it| it.producer_id).collect();
            (report.has_written, report.idle_ms, ids)
        };
        assert_eq!(observe(0, Ok(10), &[(1, 5), (2, 5)]), (false, 0, vec![]));
        assert_eq!(observe(1, Ok(10), &[]), (false, 1000, vec![]));
        assert_eq!(observe(9, Err("refused".to_owned()), &[]), (false, 1000, vec![]));
        // One partition has expired producer 1.
        assert_eq!(observe(10, Ok(11), &[(1, 2), (2, 6)]), (true, 0, vec![2]));
        assert_eq!(observe(11, Ok(12), &[(1, 2), (2, 6), (3, 1)]), (true, 0, vec![3, 2]));
        assert_eq!(observe(14, Ok(12), &[]), (true, 3000, vec![3, 2]));
    }
}
