//! The last hour of many topics or groups, in bounded memory.
//!
//! If not all of them fit, those with the highest load in that hour remain, so the history of an incident outlasts its end.

use std::collections::{BTreeMap, VecDeque};

use protocol_codec::StrBytes;
use protocol_codec::messages::describe_load::LoadSample;
use protocol_codec::wire::{DecodeError, EncodeError, Reader, Writer};

use super::{HISTORY_MS, ResourceHistory, SAMPLE_INTERVAL_MS, SAMPLES_MAX};
use crate::sort::OrderBy as _;

/// The memory of one table, which is enough for about 450 series.
pub(super) const BYTES_MAX: usize = 4 << 20;

/// The estimated memory of a name in a map, in addition to its text.
const NAME_BYTES: usize = 200;

/// A resource displaces another one only with this many times its load. Otherwise similar ones would take turns, and none
/// would have a long history.
const DISPLACEMENT_FACTOR: f32 = 2.0;

/// The values of one sample. NaN is unknown.
type Values = [f32; 3];

pub(super) const UNKNOWN: Values = [f32::NAN; 3];

/// The latest values of one resource.
pub(super) struct Observation<'a> {
    pub(super) name: &'a str,
    /// The topics that contribute to the values of a group.
    pub(super) topics: &'a [(StrBytes, i64)],
    pub(super) values: Values,
    pub(super) is_inactive: bool,
}

/// The history of one resource.
#[derive(Debug)]
pub(super) struct Series {
    /// One element per interval. The last one is that of `end_ms`.
    values: VecDeque<Values>,
    end_ms: i64,
    /// The time of the last observation.
    observed_ms: i64,
    /// The topics that have contributed to `values`, each with the last time at which it did.
    topics: BTreeMap<String, i64>,
    is_inactive: bool,
}

/// The histories of either topics or groups, by name.
#[derive(Debug, Default)]
pub(super) struct SeriesTable {
    series: BTreeMap<String, Series>,
    /// The time of the last interval in which a resource did not fit, if that was in the last hour.
    full_ms: Option<i64>,
}

impl SeriesTable {
    /// Appends one interval. A series without an observation gets the values `absent`. `load` ranks the values.
    pub(super) fn record(
        &mut self,
        time_ms: i64,
        mut observations: Vec<Observation<'_>>,
        absent: Values,
        load: fn(Values) -> f32,
    ) {
        self.series.values_mut().for_each(|series| series.advance(time_ms, absent));
        observations.retain(|it| self.series.get_mut(it.name).map(|own| own.observe(it)).is_none());
        self.series.retain(|_, series| is_recent(series.observed_ms, time_ms));
        let old = self.series.iter().map(|(name, series)| cost(name, series.topics()));
        let new = observations.iter().map(|it| cost(it.name, it.topics.iter().map(|it| &*it.0)));
        let costs: Vec<usize> = old.chain(new).collect();
        self.full_ms.take_if(|full_ms| !is_recent(*full_ms, time_ms));
        if costs.iter().sum::<usize>() > BYTES_MAX {
            self.full_ms = Some(time_ms);
            let old = self.series.values().map(|series| {
                let peak = series.values.iter().copied().map(load).fold(0.0, f32::max);
                DISPLACEMENT_FACTOR * priority(peak, series.is_inactive)
            });
            let new = observations.iter().map(|it| priority(load(it.values), it.is_inactive));
            let mut fits = select(&old.chain(new).collect::<Vec<_>>(), &costs).into_iter();
            self.series.retain(|_, _| fits.next() == Some(true));
            observations.retain(|_| fits.next() == Some(true));
        }
        for observation in observations {
            let mut series = Series::new(time_ms);
            series.values.push_back(UNKNOWN);
            series.observe(&observation);
            self.series.insert(observation.name.to_owned(), series);
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&String, &Series)> {
        self.series.iter()
    }

    pub(super) fn retain(&mut self, keeps: &dyn Fn(&str) -> bool) {
        self.series.retain(|name, _| keeps(name));
    }

    pub(super) fn get(&self, name: &str) -> Option<&Series> {
        self.series.get(name)
    }

    /// Returns the history of a resource that has no series.
    pub(super) fn missing(&self, has_load: bool) -> ResourceHistory {
        ResourceHistory { samples: Vec::new(), is_omitted: self.full_ms.is_some() && has_load }
    }

    pub(super) fn encode(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        writer.length(self.series.len(), false)?;
        for (name, series) in &self.series {
            writer.string(name, false)?;
            writer.i64(series.end_ms);
            writer.i64(series.observed_ms);
            writer.bool(series.is_inactive);
            writer.length(series.topics.len(), false)?;
            for (topic, time_ms) in &series.topics {
                writer.string(topic, false)?;
                writer.i64(*time_ms);
            }
            writer.length(series.values.len(), false)?;
            series.values.iter().flatten().for_each(|value| writer.u32(value.to_bits()));
        }
        Ok(())
    }

    pub(super) fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let mut table = Self::default();
        for _ in 0..reader.u32()? {
            let name = reader.string(false)?.to_string();
            let mut series = Series::new(reader.i64()?);
            series.observed_ms = reader.i64()?;
            series.is_inactive = reader.bool()?;
            for _ in 0..reader.u32()? {
                series.topics.insert(reader.string(false)?.to_string(), reader.i64()?);
            }
            for _ in 0..reader.u32()? {
                series.push([reader.u32()?, reader.u32()?, reader.u32()?].map(f32::from_bits));
            }
            table.series.insert(name, series);
        }
        Ok(table)
    }
}

impl Series {
    fn new(time_ms: i64) -> Self {
        Self {
            values: VecDeque::with_capacity(SAMPLES_MAX),
            end_ms: time_ms,
            observed_ms: time_ms,
            topics: BTreeMap::new(),
            is_inactive: false,
        }
    }

    /// Appends the values of `time_ms`. Skipped intervals are unknown, and those that are not older are replaced.
    fn advance(&mut self, time_ms: i64, values: Values) {
        let steps = time_ms.saturating_sub(self.end_ms) / SAMPLE_INTERVAL_MS;
        let count = |number: i64| usize::try_from(number).unwrap_or(0).min(SAMPLES_MAX);
        self.values.truncate(self.values.len().saturating_sub(count(1 - steps)));
        (0..count(steps - 1)).for_each(|_| self.push(UNKNOWN));
        self.push(values);
        self.end_ms = time_ms;
        self.observed_ms = self.observed_ms.min(time_ms);
        self.topics.retain(|_, last_ms| is_recent(*last_ms, time_ms));
    }

    fn push(&mut self, values: Values) {
        if self.values.len() == SAMPLES_MAX {
            self.values.pop_front();
        }
        self.values.push_back(values);
    }

    /// Replaces the values of the last interval.
    fn observe(&mut self, observation: &Observation<'_>) {
        self.values.pop_back();
        self.values.push_back(observation.values);
        self.observed_ms = self.end_ms;
        self.is_inactive = observation.is_inactive;
        self.topics.extend(observation.topics.iter().map(|it| (it.0.to_string(), self.end_ms)));
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = &str> {
        self.topics.keys().map(String::as_str)
    }

    /// Converts each interval with `sample`, which receives its time and its values. An unknown value is -1.
    pub(super) fn history(&self, sample: fn(i64, [f64; 3]) -> LoadSample) -> ResourceHistory {
        let convert = |(age, values): (i64, &Values)| {
            let values = values.map(|value| if value.is_nan() { -1.0 } else { f64::from(value) });
            sample(self.end_ms.saturating_sub(age * SAMPLE_INTERVAL_MS), values)
        };
        let mut samples: Vec<_> = (0..).zip(self.values.iter().rev()).map(convert).collect();
        samples.reverse();
        ResourceHistory { samples, is_omitted: false }
    }
}

fn is_recent(then_ms: i64, now_ms: i64) -> bool {
    now_ms.saturating_sub(then_ms) < HISTORY_MS
}

/// Returns the memory of a series in bytes.
fn cost<'a>(name: &'a str, topics: impl Iterator<Item = &'a str>) -> usize {
    let names: usize = topics.chain([name]).map(|name| NAME_BYTES + name.len()).sum();
    SAMPLES_MAX * size_of::<Values>() + names
}

/// An inactive group ranks below all others, even those without lag.
fn priority(load: f32, is_inactive: bool) -> f32 {
    if is_inactive { 0.0 } else { 1.0 + load.max(0.0) }
}

/// Returns for each candidate whether it fits. Those with the highest priority do, and the earlier one wins a tie.
fn select(priorities: &[f32], costs: &[usize]) -> Vec<bool> {
    let mut order: Vec<usize> = (0..costs.len()).collect();
    order.order_by(|a, b| priorities[*b].total_cmp(&priorities[*a]));
    let mut fits = vec![false; costs.len()];
    let mut room = BYTES_MAX;
    for index in order {
        if let Some(left) = room.checked_sub(costs[index]) {
            room = left;
            fits[index] = true;
        }
    }
    fits
}
