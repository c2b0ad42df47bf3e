//! Resolves a topology against the cluster: the task count of each subtopology and the internal topics to create.
//!
//! A subtopology has one task per partition of its largest input topic. A repartition topic has one partition per task
//! of its writer, unless the application sets a count. Co-partitioned topics have equal counts, and a changelog has one
//! partition per task.

use std::collections::{BTreeMap, BTreeSet};

use protocol_codec::StrBytes;
use protocol_codec::coordinator_records::consumer_offsets::StreamsGroupTopologyValue;
use protocol_codec::coordinator_records::consumer_offsets::streams_group_topology::{
    CopartitionGroup, Subtopology, TopicInfo,
};

use crate::group::task_assignor::SubtopologySpec;

/// A topology in its record form.
pub(crate) type Topology = StreamsGroupTopologyValue;

/// The limit across all subtopologies. The time to configure a topology is quadratic in this number.
const REPARTITION_TOPICS_MAX: usize = 2_000;

/// The limit across all subtopologies. The assignor holds every task in memory, and a small request could declare
/// billions.
const TASKS_MAX: i64 = 200_000;

#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct ConfiguredTopology {
    /// By subtopology ID.
    pub(crate) subtopologies: BTreeMap<StrBytes, SubtopologySpec>,
    /// The required partition count of each internal topic.
    pub(crate) counts: BTreeMap<StrBytes, i32>,
    /// Internal topics that do not exist yet. No tasks are assigned until they do.
    pub(crate) missing: Vec<TopicInfo>,
}

/// Why a topology cannot be assigned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum TopologyError {
    MissingSourceTopics(String),
    IncorrectlyPartitioned(String),
    /// The topology is invalid regardless of the existing topics.
    Invalid(String),
}

/// Resolves a topology. `partitions_of` returns a topic's partition count, or `None` if it does not exist.
pub(crate) fn configure(
    topology: &Topology,
    partitions_of: impl Fn(&StrBytes) -> Option<i32>,
) -> Result<ConfiguredTopology, TopologyError> {
    let subtopologies = &topology.subtopologies;
    let repartitioned = subtopologies.iter().flat_map(|part| &part.repartition_source_topics);
    if repartitioned.count() > REPARTITION_TOPICS_MAX {
        return Err(TopologyError::Invalid(format!(
            "More than {REPARTITION_TOPICS_MAX} repartition topics."
        )));
    }
    let sources = subtopologies.iter().flat_map(|part| &part.source_topics);
    let missing: BTreeSet<&str> =
        sources.filter(|topic| partitions_of(topic).is_none()).map(|topic| &**topic).collect();
    if !missing.is_empty() {
        let names = Vec::from_iter(missing).join(", ");
        return Err(TopologyError::MissingSourceTopics(format!(
            "Source topics {names} are missing."
        )));
    }
    let mut counts = repartition_counts(subtopologies, &partitions_of)?;
    for part in subtopologies {
        for group in &part.copartition_groups {
            copartition(part, group, &mut counts, &partitions_of)?;
        }
    }
    let mut configured = ConfiguredTopology::default();
    for part in subtopologies {
        let task_count = max_input_partitions(part, &counts, &partitions_of).ok_or_else(|| {
            let id = &part.subtopology_id;
            TopologyError::Invalid(format!("No source topics found for subtopology {id}"))
        })?;
        let sources: BTreeSet<&StrBytes> = part.source_topics.iter().collect();
        for changelog in &part.state_changelog_topics {
            // A table may use its source topic as its changelog.
            if !sources.contains(&changelog.name) {
                counts.insert(changelog.name.clone(), task_count);
            }
        }
        let is_stateful = !part.state_changelog_topics.is_empty();
        configured
            .subtopologies
            .insert(part.subtopology_id.clone(), SubtopologySpec { task_count, is_stateful });
    }
    if configured.subtopologies.len() < subtopologies.len() {
        return Err(TopologyError::Invalid("Two subtopologies have the same id.".into()));
    }
    if configured.subtopologies.values().map(|part| i64::from(part.task_count)).sum::<i64>()
        > TASKS_MAX
    {
        return Err(TopologyError::Invalid(format!("More than {TASKS_MAX} tasks.")));
    }
    configured.missing = missing_topics(subtopologies, &counts, &partitions_of)?;
    configured.counts = counts;
    Ok(configured)
}

/// Computes the partition counts of the repartition topics, before co-partitioning.
fn repartition_counts(
    subtopologies: &[Subtopology],
    partitions_of: &impl Fn(&StrBytes) -> Option<i32>,
) -> Result<BTreeMap<StrBytes, i32>, TopologyError> {
    let topics = subtopologies.iter().flat_map(|part| &part.repartition_source_topics);
    let fixed = topics.clone().filter(|topic| topic.partitions > 0);
    let mut counts: BTreeMap<_, _> =
        fixed.map(|topic| (topic.name.clone(), topic.partitions)).collect();
    // A subtopology that reads a repartition topic must wait until that topic's count is known.
    // One without inputs would be visited in every pass. The caller rejects it.
    let has_inputs = |part: &&Subtopology| {
        !part.source_topics.is_empty() || !part.repartition_source_topics.is_empty()
    };
    let mut unresolved: Vec<&Subtopology> = subtopologies.iter().filter(has_inputs).collect();
    loop {
        let before = unresolved.len();
        unresolved.retain(|part| {
            let Some(count) = max_input_partitions(part, &counts, partitions_of) else {
                return true;
            };
            for topic in &part.repartition_sink_topics {
                counts.entry(topic.clone()).or_insert(count);
            }
            false
        });
        if unresolved.len() == before {
            break;
        }
    }
    let mut written = unresolved.iter().flat_map(|part| &part.repartition_sink_topics);
    if written.any(|topic| !counts.contains_key(topic)) {
        let message = "Failed to compute number of partitions for all repartition topics. There may be \
                       loops in the topology that cannot be resolved.";
        return Err(TopologyError::Invalid(message.into()));
    }
    if topics.clone().any(|topic| !counts.contains_key(&topic.name)) {
        let message = "Failed to compute number of partitions for all repartition topics, because a \
                       repartition source topic is never used as a sink topic.";
        return Err(TopologyError::Invalid(message.into()));
    }
    Ok(counts)
}

/// Returns the largest known partition count among a subtopology's input topics.
fn max_input_partitions(
    part: &Subtopology,
    counts: &BTreeMap<StrBytes, i32>,
    partitions_of: &impl Fn(&StrBytes) -> Option<i32>,
) -> Option<i32> {
    let internal = part.repartition_source_topics.iter();
    let internal = internal.filter_map(|topic| counts.get(&topic.name).copied());
    internal.chain(part.source_topics.iter().filter_map(partitions_of)).max()
}

/// Gives the internal topics of a copartition group the same partition count as the others.
fn copartition(
    part: &Subtopology,
    group: &CopartitionGroup,
    counts: &mut BTreeMap<StrBytes, i32>,
    partitions_of: &impl Fn(&StrBytes) -> Option<i32>,
) -> Result<(), TopologyError> {
    let unknown =
        || TopologyError::Invalid("A copartition group refers to a nonexistent topic.".into());
    let position = |index: &i16| usize::try_from(*index).map_err(|_| unknown());
    let mut external = BTreeMap::new();
    let mut internal = BTreeMap::new();
    for index in &group.source_topics {
        let topic = part.source_topics.get(position(index)?).ok_or_else(unknown)?;
        external.insert(topic, partitions_of(topic).unwrap_or(0));
    }
    let mut fixed = BTreeMap::new();
    for index in &group.repartition_source_topics {
        let topic = part.repartition_source_topics.get(position(index)?).ok_or_else(unknown)?;
        let count = counts.get(&topic.name).copied().unwrap_or(0);
        internal.insert(&topic.name, count);
        if topic.partitions > 0 {
            fixed.insert(&topic.name, count);
        }
    }
    // External topics and explicit counts take precedence over derived counts.
    let given: BTreeMap<_, _> = external.iter().chain(&fixed).map(|(k, v)| (*k, *v)).collect();
    let count = given.values().chain(internal.values().filter(|_| given.is_empty())).max();
    let Some(count) = count.copied() else { return Ok(()) };
    if given.values().any(|item| *item != count) {
        let topics: Vec<_> =
            given.iter().map(|(topic, count)| format!("{topic}={count}")).collect();
        let message = format!(
            "Following topics do not have the same number of partitions: [{{{}}}]",
            topics.join(", ")
        );
        return Err(TopologyError::IncorrectlyPartitioned(message));
    }
    counts.extend(internal.into_keys().map(|topic| (topic.clone(), count)));
    Ok(())
}

/// Returns the internal topics to create, with their partition counts.
fn missing_topics(
    subtopologies: &[Subtopology],
    counts: &BTreeMap<StrBytes, i32>,
    partitions_of: &impl Fn(&StrBytes) -> Option<i32>,
) -> Result<Vec<TopicInfo>, TopologyError> {
    let mut missing = BTreeMap::new();
    for part in subtopologies {
        for topic in part.repartition_source_topics.iter().chain(&part.state_changelog_topics) {
            let Some(&expected) = counts.get(&topic.name) else { continue };
            match partitions_of(&topic.name) {
                Some(found) if found == expected => {}
                Some(found) => {
                    let message = format!(
                        "Existing topic {} has different number of partitions: expected {expected}, found \
                         {found}",
                        topic.name
                    );
                    return Err(TopologyError::IncorrectlyPartitioned(message));
                }
                None => {
                    let topic = TopicInfo { partitions: expected, ..topic.clone() };
                    missing.insert(topic.name.clone(), topic);
                }
            }
        }
    }
    Ok(missing.into_values().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(name: &str, partitions: i32) -> TopicInfo {
        TopicInfo { name: name.into(), partitions, ..TopicInfo::default() }
    }

    fn names(names: &[&str]) -> Vec<StrBytes> {
        names.iter().map(|name| StrBytes::from(*name)).collect()
    }

    fn topology(subtopologies: Vec<Subtopology>) -> Topology {
        Topology { epoch: 0, subtopologies }
    }

    /// Topics that exist: "a" has 3 partitions, "b" 5.
    fn existing(name: &StrBytes) -> Option<i32> {
        [("a", 3), ("b", 5), ("logged", 3)]
            .into_iter()
            .find(|(item, _)| *item == &**name)
            .map(|item| item.1)
    }

    /// Subtopology "0" reads a and writes r. "1" joins r with `others` and has a changelog.
    fn joining(others: &[&str], fixed: i32, changelog: &str) -> Topology {
        let from = Subtopology {
            subtopology_id: "0".into(),
            source_topics: names(&["a"]),
            repartition_sink_topics: names(&["r"]),
            ..Subtopology::default()
        };
        let join = CopartitionGroup {
            source_topics: (0..).take(others.len()).collect(),
            repartition_source_topics: vec![0],
            ..CopartitionGroup::default()
        };
        let to = Subtopology {
            subtopology_id: "1".into(),
            source_topics: names(others),
            repartition_source_topics: vec![topic("r", fixed)],
            state_changelog_topics: vec![topic(changelog, 0)],
            copartition_groups: vec![join],
            ..Subtopology::default()
        };
        topology(vec![to, from])
    }

    fn counts(topology: &Topology) -> Result<Vec<(String, i32)>, TopologyError> {
        let configured = configure(topology, existing)?;
        let missing = configured.missing.iter();
        Ok(missing.map(|topic| (topic.name.to_string(), topic.partitions)).collect())
    }

    #[test]
    fn internal_topic_counts_follow_writers_and_joins() {
        let expected = |r, log| Ok(vec![("log".to_owned(), log), ("r".to_owned(), r)]);
        assert_eq!(counts(&joining(&[], 0, "log")), expected(3, 3));
        assert_eq!(counts(&joining(&["b"], 0, "log")), expected(5, 5));
        assert_eq!(counts(&joining(&[], 7, "log")), expected(7, 7));
        let part = &configure(&joining(&["b"], 0, "log"), existing).unwrap().subtopologies["1"];
        assert_eq!(*part, SubtopologySpec { task_count: 5, is_stateful: true });
        // An existing changelog, and a changelog that is a source topic.
        assert_eq!(counts(&joining(&[], 0, "logged")), Ok(vec![("r".to_owned(), 3)]));
        assert_eq!(counts(&joining(&["b"], 0, "b")), Ok(vec![("r".to_owned(), 5)]));
    }

    /// The topic has the right count as a changelog, so no topic creation would reject the huge count.
    #[test]
    fn rejects_too_many_tasks() {
        let mut greedy = joining(&[], 0, "log");
        greedy.subtopologies[0].repartition_source_topics = vec![topic("logged", i32::MAX)];
        greedy.subtopologies[0].state_changelog_topics.clear();
        greedy.subtopologies[1].state_changelog_topics = vec![topic("logged", 0)];
        assert_eq!(counts(&greedy), Err(TopologyError::Invalid("More than 200000 tasks.".into())));
    }

    #[test]
    fn long_chain_needs_few_source_lookups() {
        let link = |number: usize| Subtopology {
            subtopology_id: number.to_string().into(),
            source_topics: names(if number == 0 { &["a"] } else { &[] }),
            repartition_source_topics: vec![topic(&format!("r{number}"), 0)],
            repartition_sink_topics: names(&[&format!("r{}", (number + 1) % 100)]),
            ..Subtopology::default()
        };
        let lookups = std::cell::Cell::new(0);
        let counting = |name: &StrBytes| existing(name).inspect(|_| lookups.set(lookups.get() + 1));
        let configured = configure(&topology((0..100).rev().map(link).collect()), counting);
        assert_eq!(configured.unwrap().subtopologies["99"].task_count, 3);
        assert!(lookups.get() < 5, "{lookups:?}");
    }

    #[test]
    fn reports_invalid_and_mispartitioned_topologies() {
        let partitioned = |result| matches!(result, Err(TopologyError::IncorrectlyPartitioned(_)));
        assert!(partitioned(counts(&joining(&["a", "b"], 0, "log"))));
        assert!(partitioned(counts(&joining(&["b"], 7, "log"))));
        assert!(partitioned(counts(&joining(&["b"], 0, "logged"))));
        let missing = TopologyError::MissingSourceTopics("Source topics x, y are missing.".into());
        assert_eq!(counts(&joining(&["y", "a", "x"], 0, "log")), Err(missing));

        let invalid = |topology| matches!(counts(&topology), Err(TopologyError::Invalid(_)));
        let lonely = Subtopology {
            repartition_source_topics: vec![topic("r", 0)],
            ..Subtopology::default()
        };
        assert!(invalid(topology(vec![lonely.clone()])));
        let ring = Subtopology { repartition_sink_topics: names(&["r"]), ..lonely };
        assert!(invalid(topology(vec![ring])));
        let mut wild = joining(&[], 0, "log");
        wild.subtopologies[0].copartition_groups[0].source_topics = vec![3, -1];
        assert!(invalid(wild));
        assert!(invalid(topology(vec![Subtopology::default()])));
    }
}
