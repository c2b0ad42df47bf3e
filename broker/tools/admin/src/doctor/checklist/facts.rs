//! The facts about a cluster that the checklist is evaluated on, and the queries that its items share.

use std::collections::BTreeSet;

use controller::image::configs::DURABILITY;
use node_common::internal_topics::{self, is_coordinator_topic};
use node_common::sort::CollectBTree as _;

use super::configs::{ClusterConfigs, MIN_ISR, TopicConfigs};
use super::{IN_SYNC_MIN, Outcome};
use crate::doctor::finding::{Check, Report};
use crate::status::{ClusterView, PartitionView};
use node_common::names::abbreviate;

/// Everything that the items of a cluster are evaluated on.
#[derive(Debug)]
pub struct ClusterFacts {
    pub view: ClusterView,
    pub configs: ClusterConfigs,
    /// The results of the ordinary checks of the cluster.
    pub report: Report,
}

impl ClusterFacts {
    /// Returns the results of an ordinary check, which queries only the online brokers.
    pub(super) fn reported(&self, check: Check) -> Vec<Outcome> {
        let findings = self.report.findings.iter().filter(|finding| finding.check == check);
        let skipped = self.report.not_checked.iter().filter(|skipped| skipped.check == check);
        let skipped = skipped.map(|skipped| Outcome::not_checked(&skipped.reason));
        findings.map(Outcome::from).chain(skipped).chain(self.absent_brokers()).collect()
    }

    /// Returns the reasons why the configs of brokers or topics are incomplete.
    pub(super) fn gaps(&self) -> Vec<Outcome> {
        let mut gaps = self.absent_brokers();
        gaps.extend(self.configs.broker_gap.as_ref().map(Outcome::not_checked));
        gaps.extend(self.topic_gaps());
        gaps
    }

    pub(super) fn topic_gaps(&self) -> Vec<Outcome> {
        self.configs.topic_gap.iter().map(Outcome::not_checked).collect()
    }

    /// Reports the brokers that the ordinary checks skip silently: offline ones, and those of Apache Kafka.
    fn absent_brokers(&self) -> Vec<Outcome> {
        let fenced = self.view.brokers.iter().filter(|broker| broker.is_fenced);
        let offline = listed(fenced.map(|broker| broker.id.to_string()).collect());
        let offline = offline.map(|ids| format!("broker {ids} is offline"));
        let foreign = self.brokers(DURABILITY, &|value| value.is_none());
        let foreign = foreign.map(|ids| format!("broker {ids} does not run Barnabas"));
        offline.into_iter().chain(foreign).map(Outcome::not_checked).collect()
    }

    /// Reports the brokers whose value of `key` is less than `min`.
    pub(super) fn below(&self, key: &str, min: usize) -> Option<Outcome> {
        let ids = self.brokers(key, &|value| is_below(value, min))?;
        Some(Outcome::problem(format!(
            "{key} is less than {min} on broker {ids}; set {key}={min} on all nodes"
        )))
    }

    /// Reports either the coordinators' topics or the other topics that accept writes with one in-sync replica.
    pub(super) fn low_min_isr(&self, of_coordinators: bool) -> Option<Outcome> {
        let topics = self.topics(&|name, configs| {
            is_coordinator_topic(name) == of_coordinators
                && is_below(value(configs, MIN_ISR), IN_SYNC_MIN)
        })?;
        Some(Outcome::problem(format!(
            "topic {topics} acknowledges records that are on only one disk; run barnabas config set \
             --topic TOPIC {MIN_ISR}={IN_SYNC_MIN}"
        )))
    }

    /// Reports the brokers and topics that set `key` to `bad`, with which `event` can lose records.
    pub(super) fn forbidden(&self, key: &str, bad: &str, good: &str, event: &str) -> Vec<Outcome> {
        let brokers = self.brokers(key, &|value| value == Some(bad));
        let topics = self.topics(&|_, configs| value(configs, key) == Some(bad));
        let subjects = [
            brokers.map(|ids| (format!("broker {ids}"), format!("set {key}={good} on all nodes"))),
            topics.map(|names| {
                let fix = format!("run barnabas config set --topic TOPIC {key}={good}");
                (format!("topic {names}"), fix)
            }),
        ];
        let problem = |(subject, fix)| {
            Outcome::problem(format!(
                "{subject} has {key}={bad}, so {event} can lose acknowledged records; {fix}"
            ))
        };
        subjects.into_iter().flatten().map(problem).collect()
    }

    /// Lists the brokers whose value of `key` matches.
    pub(super) fn brokers(
        &self,
        key: &str,
        matches: &dyn Fn(Option<&str>) -> bool,
    ) -> Option<String> {
        let brokers = self.configs.brokers.iter();
        let found = brokers.filter(|(_, configs)| matches(configs.get(key).map(String::as_str)));
        listed(found.map(|(id, _)| id.to_string()).collect())
    }

    /// Lists the topics whose name and configs match.
    pub(super) fn topics(&self, matches: &dyn Fn(&str, &TopicConfigs) -> bool) -> Option<String> {
        let found = self.configs.topics.iter().filter(|(name, configs)| matches(name, configs));
        listed(found.map(|(name, _)| name.clone()).collect())
    }

    pub(super) fn user_topics(&self, matches: &dyn Fn(&TopicConfigs) -> bool) -> Option<String> {
        self.topics(&|name, configs| internal_topics::find(name).is_none() && matches(configs))
    }

    /// Lists the topics of the partitions that match.
    pub(super) fn topics_of(&self, matches: &dyn Fn(&PartitionView) -> bool) -> Option<String> {
        let found = self.view.partitions.iter().filter(|partition| matches(partition));
        let names: BTreeSet<&str> = found.map(|partition| &*partition.topic).collect_btree();
        listed(names.into_iter().map(str::to_owned).collect())
    }
}

/// Returns the first few names, or `None` if there are none.
pub(super) fn listed(names: Vec<String>) -> Option<String> {
    (!names.is_empty()).then(|| abbreviate(&names))
}

pub(super) fn value<'a>(configs: &'a TopicConfigs, key: &str) -> Option<&'a str> {
    configs.get(key)?.value.as_deref()
}

fn is_below(value: Option<&str>, min: usize) -> bool {
    value.and_then(|value| value.parse().ok()).is_some_and(|number: usize| number < min)
}
