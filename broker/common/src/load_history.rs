//! The recent load of one broker, which the web console samples and DescribeLoad returns.

mod series;

use std::collections::VecDeque;

use protocol_codec::StrBytes;
use protocol_codec::messages::Message as _;
use protocol_codec::messages::describe_load::{GroupLoad, LoadSample, Response, TopicLoad};
use protocol_codec::wire::{DecodeError, EncodeError, Reader, Writer};

use self::series::{Observation, SeriesTable};

/// The interval between samples. All brokers sample at multiples of it, so that their samples can be summed.
pub const SAMPLE_INTERVAL_MS: i64 = 5_000;

/// The number of samples in one hour.
pub const SAMPLES_MAX: usize = 720;

/// The time that [`SAMPLES_MAX`] samples cover.
pub const HISTORY_MS: i64 = 3_600_000;

/// The number of topics, and of groups, whose latest values are kept. Those with the highest values take precedence.
pub const RESOURCES_MAX: usize = 10_000;

/// The last hour of the broker and of its most important topics and groups, and the latest values of the others. A broker
/// without an HTTP listener keeps only the latest values of the groups.
#[derive(Debug, Default)]
pub struct LoadHistory {
    /// Whether the broker takes samples.
    pub is_sampling: bool,
    /// The oldest sample is first. `disk_fullest` is the used fraction of the fullest log directory, from 0 to 1.
    pub samples: VecDeque<LoadSample>,
    /// The topics with traffic in the last interval. The busiest is first.
    pub topics: Vec<TopicLoad>,
    /// The groups that this broker coordinates.
    pub groups: Vec<GroupLags>,
    /// Their total lag in records, or `None` if a part of it is unknown.
    pub lag: Option<i64>,
    topic_series: SeriesTable,
    group_series: SeriesTable,
}

/// The last hour of one topic or group on one broker.
#[derive(Debug, Default, PartialEq)]
pub struct ResourceHistory {
    /// The oldest sample is first. Only the traffic of a topic or the lag of a group is set.
    pub samples: Vec<LoadSample>,
    /// The resource has load on this broker, but others with more load use all the memory for histories.
    pub is_omitted: bool,
}

/// The lag of one group on each topic. The topics are kept apart, because ACLs can hide some of them.
#[derive(Debug, Default)]
pub struct GroupLags {
    pub group: StrBytes,
    /// The lag in records, ordered by topic name.
    pub topics: Vec<(StrBytes, i64)>,
    /// The time lag in milliseconds, by topic name. It is a lower bound if that of a partition is unknown.
    pub time_lags: Vec<(StrBytes, i64)>,
    /// The end offset of a partition is unknown, so the actual lag may be higher.
    pub is_partial: bool,
    /// Whether the group has no running application. Its lag is in neither the total nor the ranking.
    pub is_inactive: bool,
}

impl GroupLags {
    fn observation(&self) -> Observation<'_> {
        let lag = self.topics.iter().map(|(_, lag)| *lag as f32).sum();
        let time_lag = self.time_lags.iter().map(|(_, ms)| *ms as f32).fold(f32::NAN, f32::max);
        Observation {
            name: &self.group,
            topics: &self.topics,
            // A lower bound would look as if the consumers had caught up.
            values: if self.is_partial { series::UNKNOWN } else { [lag, time_lag, f32::NAN] },
            is_inactive: self.is_inactive,
        }
    }
}

impl LoadHistory {
    /// Appends a sample and the latest values of the topics and groups, and drops those that are older than an hour. If the
    /// clock was set back, the sample replaces those that are not older.
    pub fn push(&mut self, sample: LoadSample) {
        let time_ms = sample.time_ms;
        self.samples.retain(|it| (time_ms - HISTORY_MS + 1..time_ms).contains(&it.time_ms));
        self.samples.push_back(sample);
        let topics = self.topics.iter().map(|topic| Observation {
            name: &topic.name,
            topics: &[],
            values: [topic.records_in, topic.bytes_in, topic.bytes_out].map(|rate| rate as f32),
            is_inactive: false,
        });
        let bytes = |[_, bytes_in, bytes_out]: [f32; 3]| bytes_in + bytes_out;
        self.topic_series.record(time_ms, topics.collect(), [0.0; 3], bytes);
        let groups = self.groups.iter().map(GroupLags::observation).collect();
        self.group_series.record(time_ms, groups, series::UNKNOWN, |[lag, ..]| lag);
    }

    /// Drops the histories of deleted topics, which a new topic with the same name must not inherit.
    pub fn forget_topics(&mut self, is_deleted: &dyn Fn(&str) -> bool) {
        self.topic_series.retain(&|name| !is_deleted(name));
    }

    /// Returns the traffic of a topic. `has_load` is whether it has ever had traffic on this broker.
    pub fn of_topic(&self, name: &str, has_load: bool) -> ResourceHistory {
        let Some(series) = self.topic_series.get(name) else {
            return self.topic_series.missing(has_load);
        };
        series.history(|time_ms, [records_in, bytes_in, bytes_out]| LoadSample {
            time_ms,
            records_in,
            bytes_in,
            bytes_out,
            ..LoadSample::default()
        })
    }

    /// Returns the lag of a group, or `None` if it includes the lag on a topic that is not visible.
    pub fn of_group(
        &self,
        name: &str,
        is_topic_visible: &dyn Fn(&str) -> bool,
    ) -> Option<ResourceHistory> {
        let Some(series) = self.group_series.get(name) else {
            let has_load = self.groups.iter().any(|group| *group.group == *name);
            return Some(self.group_series.missing(has_load));
        };
        series.topics().all(is_topic_visible).then(|| {
            series.history(|time_ms, [lag, time_lag_ms, _]| LoadSample {
                time_ms,
                lag: lag as i64,
                time_lag_ms: time_lag_ms as i64,
                ..LoadSample::default()
            })
        })
    }

    /// Writes the samples and the histories of the topics and groups.
    ///
    /// # Errors
    /// A name exceeds the length of a Kafka string.
    pub fn encode(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        let samples = Some(self.samples.iter().cloned().collect());
        Response { samples, ..Response::default() }.encode(writer, 0)?;
        self.topic_series.encode(writer)?;
        self.group_series.encode(writer)
    }

    /// Reads the output of [`Self::encode`].
    ///
    /// # Errors
    /// The bytes are malformed.
    pub fn decode(mut reader: Reader) -> Result<Self, DecodeError> {
        let history = Self {
            samples: Response::decode(&mut reader, 0)?.samples.unwrap_or_default().into(),
            topic_series: SeriesTable::decode(&mut reader)?,
            group_series: SeriesTable::decode(&mut reader)?,
            ..Self::default()
        };
        reader.finish().map(|()| history)
    }

    /// Returns the lag of the visible groups on the visible topics, highest first, and whether nothing was hidden.
    /// Inactive groups and those that are known to have no lag are omitted.
    pub fn visible_lag(
        &self,
        is_group_visible: impl Fn(&str) -> bool,
        is_topic_visible: impl Fn(&str) -> bool,
    ) -> (Vec<GroupLoad>, bool) {
        let mut visible = Vec::new();
        // The samples of the total include groups that have since been deleted or have moved.
        let mut is_complete = (self.group_series.iter()).all(|(group, series)| {
            is_group_visible(group) && series.topics().all(&is_topic_visible)
        });
        for GroupLags { group, topics, is_partial, is_inactive, .. } in &self.groups {
            if !is_group_visible(group) {
                is_complete = false;
                continue;
            }
            let mut lag = 0_i64;
            for (topic, topic_lag) in topics {
                if is_topic_visible(topic) {
                    lag = lag.saturating_add(*topic_lag);
                } else {
                    is_complete = false;
                }
            }
            if !is_inactive && (lag > 0 || *is_partial) {
                visible.push(GroupLoad { group_id: group.clone(), lag, is_partial: *is_partial });
            }
        }
        visible.sort_by_key(|group| std::cmp::Reverse(group.lag));
        (visible, is_complete)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(slot: i64) -> LoadSample {
        LoadSample { time_ms: slot * SAMPLE_INTERVAL_MS, ..Default::default() }
    }

    fn group(name: &str, topic: &str, lag: i64) -> GroupLags {
        GroupLags { group: name.into(), topics: vec![(topic.into(), lag)], ..GroupLags::default() }
    }

    fn lags(history: &LoadHistory, name: &str) -> Vec<i64> {
        history.of_group(name, &|_| true).unwrap().samples.iter().map(|it| it.lag).collect()
    }

    #[test]
    fn a_group_has_gaps_while_its_lag_is_unknown_and_an_idle_topic_has_no_traffic() {
        let topic = TopicLoad { name: "orders".into(), bytes_in: 7.0, ..Default::default() };
        let mut history = LoadHistory { topics: vec![topic], ..Default::default() };
        let partial = GroupLags { is_partial: true, ..group("billing", "orders", 1) };
        for (slot, groups) in [
            (1, vec![group("billing", "orders", 5)]),
            (2, vec![partial]),
            (3, vec![]),
            (5, vec![group("billing", "orders", 0)]),
        ] {
            history.groups = groups;
            history.push(sample(slot));
            history.topics.clear();
        }
        assert_eq!(lags(&history, "billing"), [5, -1, -1, -1, 0]);
        let bytes = history.of_topic("orders", true).samples.into_iter().map(|it| it.bytes_in);
        assert_eq!(bytes.collect::<Vec<_>>(), [7.0, 0.0, 0.0, -1.0, 0.0]);
        history.push(sample(2));
        assert_eq!(lags(&history, "billing"), [5, 0]);
        history.push(sample(800));
        assert_eq!(history.of_topic("orders", true), ResourceHistory::default());
    }

    #[test]
    fn the_history_of_a_group_is_hidden_while_it_includes_a_hidden_topic() {
        let mut history = LoadHistory::default();
        for (slot, topic, is_visible) in
            [(1, "secret", false), (720, "open", false), (721, "open", true)]
        {
            history.groups = vec![group("billing", topic, 5)];
            history.push(sample(slot));
            assert_eq!(history.of_group("billing", &|name| name == "open").is_some(), is_visible);
        }
    }

    #[test]
    fn histories_are_bounded_and_prefer_the_most_lag_of_running_applications() {
        let mut history = LoadHistory::default();
        let many = |lag| (0..2000).map(move |number| group(&format!("g{number}"), "orders", lag));
        history.groups = many(1_000_000).map(|it| GroupLags { is_inactive: true, ..it }).collect();
        history.push(sample(1));
        assert!(history.visible_lag(|_| true, |_| true).0.is_empty());
        history.groups.push(group("idle", "orders", 0));
        history.push(sample(2));
        assert_eq!(lags(&history, "idle"), [0]);

        // Similar groups do not displace each other, but a group with far more lag gets a history.
        let mut history = LoadHistory { groups: many(100).collect(), ..Default::default() };
        history.push(sample(1));
        history.groups = many(100).take(1000).chain(many(150).skip(1000)).collect();
        history.groups.push(group("incident", "orders", 5000));
        history.push(sample(2));
        assert_eq!(
            (lags(&history, "g0"), lags(&history, "incident")),
            (vec![100, 100], vec![5000])
        );
        assert!(history.of_group("g1999", &|_| true).unwrap().is_omitted);
        assert!(!history.of_group("elsewhere", &|_| true).unwrap().is_omitted);
        let kept = history.groups.iter().filter(|it| !lags(&history, &it.group).is_empty()).count();
        assert!(kept > 400 && kept * SAMPLES_MAX * 12 <= series::BYTES_MAX, "{kept}");
    }

    #[test]
    fn a_sporadic_topic_without_a_history_is_omitted_and_not_idle() {
        let topic =
            |name: &str, bytes_in| TopicLoad { name: name.into(), bytes_in, ..Default::default() };
        let topics = (0..2000).map(|number| topic(&format!("t{number}"), 100.0)).collect();
        let mut history = LoadHistory { topics, ..Default::default() };
        history.topics.push(topic("sporadic", 1.0));
        for (slot, is_omitted) in [(1, true), (2, true), (721, false)] {
            history.push(sample(slot));
            history.topics.clear();
            assert_eq!(history.of_topic("sporadic", true).is_omitted, is_omitted, "{slot}");
            assert!(!history.of_topic("idle", false).is_omitted);
        }
    }

    #[test]
    fn decodes_only_a_complete_encoding() {
        let groups = vec![group("billing", "secret", 5)];
        let mut history = LoadHistory { groups, ..Default::default() };
        [1, 3].into_iter().for_each(|slot| history.push(sample(slot)));
        let mut writer = Writer::new(Default::default());
        history.encode(&mut writer).unwrap();
        let bytes = writer.finish().buf.freeze();
        let decoded = LoadHistory::decode(Reader::new(bytes.clone())).unwrap();
        assert_eq!(
            (lags(&decoded, "billing"), &decoded.samples),
            (vec![5, -1, 5], &history.samples)
        );
        assert_eq!(decoded.of_group("billing", &|name| name != "secret"), None);
        assert!(
            (0..bytes.len())
                .all(|end| LoadHistory::decode(Reader::new(bytes.slice(..end))).is_err())
        );
    }

    #[test]
    fn keeps_one_hour_in_time_order() {
        let mut history = LoadHistory::default();
        (0..1000).for_each(|slot| history.push(sample(slot)));
        assert_eq!((history.samples.len(), &history.samples[0]), (SAMPLES_MAX, &sample(280)));
        history.push(sample(281));
        assert_eq!(history.samples, [sample(280), sample(281)]);
    }

    #[test]
    fn lag_omits_hidden_groups_and_topics() {
        let group = |name: &str| GroupLags {
            group: name.into(),
            topics: vec![("open".into(), 3), ("secret".into(), 40)],
            ..GroupLags::default()
        };
        let groups = vec![group("open"), group("secret")];
        let history = LoadHistory { groups, ..Default::default() };
        let (visible, is_complete) =
            history.visible_lag(|name| name == "open", |name| name == "open");
        assert_eq!(visible, [GroupLoad { group_id: "open".into(), lag: 3, is_partial: false }]);
        assert!(!is_complete);
        assert!(!history.visible_lag(|_| true, |name| name == "open").1);
        assert!(history.visible_lag(|_| true, |_| true).1);
    }
}
