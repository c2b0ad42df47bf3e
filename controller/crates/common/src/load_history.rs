//! The recent load of one broker, which the web console samples and DescribeLoad returns.

use std::collections::VecDeque;

use protocol_codec::StrBytes;
use protocol_codec::messages::describe_load::{GroupLoad, LoadSample, TopicLoad};

/// The interval between samples. All brokers sample at multiples of it, so that their samples can be summed.
pub const SAMPLE_INTERVAL_MS: i64 = 5_000;

/// The number of samples in one hour.
pub const SAMPLES_MAX: usize = 720;

/// The number of topics, and of groups, whose latest values are kept. Those with the highest values take precedence.
pub const RESOURCES_MAX: usize = 10_000;

/// The samples of the last hour, and the latest values of each topic and group. A broker without an HTTP listener
/// keeps only the groups.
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
}

/// The lag of one group on each topic. The topics are kept apart, because ACLs can hide some of them.
#[derive(Debug, Default)]
pub struct GroupLags {
    pub group: StrBytes,
    /// The lag in records, by topic name.
    pub topics: Vec<(StrBytes, i64)>,
    /// The time lag in milliseconds, by topic name. It is a lower bound if that of a partition is unknown.
    pub time_lags: Vec<(StrBytes, i64)>,
    /// The end offset of a partition is unknown, so the actual lag may be higher.
    pub is_partial: bool,
}

impl LoadHistory {
    /// Appends a sample, and drops the oldest one after an hour. If the clock was set back, the sample replaces those
    /// that are not older.
    pub fn push(&mut self, sample: LoadSample) {
        while self.samples.back().is_some_and(|last| last.time_ms >= sample.time_ms) {
            self.samples.pop_back();
        }
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.samples.push_back(sample);
    }

    /// Returns the lag of the visible groups on the visible topics, highest first, and whether nothing was hidden.
    /// Groups that are known to have no lag are omitted.
    pub fn visible_lag(
        &self,
        is_group_visible: impl Fn(&str) -> bool,
        is_topic_visible: impl Fn(&str) -> bool,
    ) -> (Vec<GroupLoad>, bool) {
        let (mut visible, mut is_complete) = (Vec::new(), true);
        for GroupLags { group, topics, is_partial, .. } in &self.groups {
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
            if lag > 0 || *is_partial {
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

    #[test]
    fn keeps_one_hour_in_time_order() {
        let mut history = LoadHistory::default();
        let sample = |time_ms| LoadSample { time_ms, ..Default::default() };
        (0..1000).for_each(|time_ms| history.push(sample(time_ms)));
        assert_eq!((history.samples.len(), history.samples[0].time_ms), (SAMPLES_MAX, 280));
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
