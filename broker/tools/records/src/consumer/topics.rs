//! The topics that a consumer reads: a subscription selects them, and their metadata is kept up to date.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError};
use broker_client::topic::Topic;
use node_common::pattern::Pattern;
use node_common::sort::{CollectBTree as _, OrderBy as _};
use protocol_codec::messages::metadata::MetadataResponseTopic;
use protocol_codec::{ErrorCode, TopicPartition, Uuid};
use tokio::time::Instant;

/// How often a pattern is matched against the topics of the cluster.
pub(super) const PATTERN_REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// A topic that stays unknown for this long counts as deleted. A restarted broker may briefly have stale metadata.
const UNKNOWN_TOPIC_TIMEOUT: Duration = Duration::from_secs(3);

/// Selects the topics to read.
#[derive(Clone, Debug)]
pub enum Subscription {
    /// Topics that must exist.
    Names(Vec<String>),
    /// The topics whose whole name matches. As in Kafka's consumer, internal topics never match.
    Pattern(Pattern),
}

impl Subscription {
    /// Returns the selected topics, sorted by name and without duplicates.
    ///
    /// # Errors
    /// The Metadata request fails, or a named topic does not exist or is not authorized.
    pub async fn resolve(&self, cluster: &Cluster) -> Result<Vec<Topic>, ClusterError> {
        let mut topics = match self {
            Self::Names(names) => {
                let names: Vec<&str> = names.iter().map(String::as_str).collect();
                let response = cluster.metadata(Some(names.as_slice())).await?;
                let entries = by_name(&response.topics);
                let read = |name: &&str| Topic::read(name, entries.get(*name).copied());
                names.iter().map(read).collect::<Result<Vec<_>, _>>()?
            }
            Self::Pattern(pattern) => matching(&cluster.metadata(None).await?.topics, pattern),
        };
        topics.order_by(|a, b| a.name.cmp(&b.name));
        topics.dedup_by(|a, b| a.name == b.name);
        Ok(topics)
    }

    /// Returns the pattern, unless the topics are selected by name.
    pub fn pattern(&self) -> Option<&Pattern> {
        match self {
            Self::Names(_) => None,
            Self::Pattern(pattern) => Some(pattern),
        }
    }
}

fn by_name(entries: &[MetadataResponseTopic]) -> HashMap<&str, &MetadataResponseTopic> {
    entries.iter().filter_map(|entry| Some((entry.name.as_deref()?, entry))).collect()
}

fn matching(entries: &[MetadataResponseTopic], pattern: &Pattern) -> Vec<Topic> {
    let read = |entry: &MetadataResponseTopic| {
        let name = entry.name.as_deref().filter(|name| pattern.matches(name))?;
        // A topic with an error is still being created, and a later refresh finds it.
        Topic::read(name, Some(entry)).ok()
    };
    entries.iter().filter(|entry| !entry.is_internal).filter_map(read).collect()
}

/// The latest metadata of the topics that a consumer reads.
#[derive(Debug)]
pub(super) struct KnownTopics {
    topics: BTreeMap<Arc<str>, Topic>,
    /// The time since which brokers have reported each topic as unknown.
    unknown_since: HashMap<Arc<str>, Instant>,
    refreshed_at: Instant,
}

impl KnownTopics {
    pub(super) fn new(topics: impl IntoIterator<Item = Topic>) -> Self {
        Self {
            topics: topics
                .into_iter()
                .map(|topic| (Arc::from(&*topic.name), topic))
                .collect_btree(),
            unknown_since: HashMap::new(),
            refreshed_at: Instant::now(),
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Topic)> {
        self.topics.iter()
    }

    pub(super) fn get(&self, name: &str) -> Option<&Topic> {
        self.topics.get(name)
    }

    /// Finds the topic of a response, which has either a name or an ID, depending on its version.
    pub(super) fn identify(&self, name: &str, id: Uuid) -> Option<(&Arc<str>, &Topic)> {
        if id.is_zero() {
            return self.topics.get_key_value(name);
        }
        self.topics.iter().find(|(_, topic)| topic.id == id)
    }

    /// Returns all partitions of all topics.
    pub(super) fn partitions(&self) -> Vec<TopicPartition> {
        let mut partitions = Vec::new();
        for (name, topic) in &self.topics {
            let numbers = topic.leaders.keys();
            partitions.extend(numbers.map(|number| TopicPartition::new(name.clone(), *number)));
        }
        partitions
    }

    /// Returns the time since the last refresh.
    pub(super) fn age(&self) -> Duration {
        self.refreshed_at.elapsed()
    }

    /// Updates the leaders and adds the topics that match `pattern`. Topics that were deleted or recreated are removed
    /// first, and returned with the reason. If the request fails, nothing changes.
    pub(super) async fn refresh(
        &mut self,
        cluster: &Cluster,
        pattern: Option<&Pattern>,
    ) -> Vec<(Arc<str>, ClusterError)> {
        self.refreshed_at = Instant::now();
        let names: Vec<Arc<str>> = self.topics.keys().cloned().collect();
        let requested: Vec<&str> = names.iter().map(|name| &**name).collect();
        let requested = pattern.is_none().then_some(requested.as_slice());
        let Ok(response) = cluster.metadata(requested).await else { return Vec::new() };
        let entries = by_name(&response.topics);
        let mut removed = Vec::new();
        for name in &names {
            let found = Topic::read(name, entries.get(&**name).copied());
            if let Err(reason) = self.update(name, found) {
                self.topics.remove(name);
                self.unknown_since.remove(name);
                removed.push((name.clone(), reason));
            }
        }
        for topic in pattern.map(|pattern| matching(&response.topics, pattern)).unwrap_or_default()
        {
            self.topics.entry(Arc::from(&*topic.name)).or_insert(topic);
        }
        removed
    }

    /// Applies the metadata of one topic. Fails if the topic can no longer be read.
    fn update(
        &mut self,
        name: &Arc<str>,
        found: Result<Topic, ClusterError>,
    ) -> Result<(), ClusterError> {
        match found {
            // Offsets in the old topic are meaningless in the new one.
            Ok(topic) if self.get(name).is_some_and(|known| known.is_replaced_by(&topic)) => {
                let message = format!(
                    "topic {name} was deleted and recreated: restart the consumer to read the new topic"
                );
                let code = ErrorCode::UnknownTopicId;
                return Err(ClusterError::Rejected { code, message: Some(message) });
            }
            Ok(topic) => {
                self.topics.insert(name.clone(), topic);
                self.unknown_since.remove(name);
            }
            Err(error) if error.is_unknown_topic() => {
                let since = self.unknown_since.entry(name.clone()).or_insert_with(Instant::now);
                if since.elapsed() > UNKNOWN_TOPIC_TIMEOUT {
                    return Err(error);
                }
            }
            // The next attempt refreshes again.
            Err(_) => {}
        }
        Ok(())
    }
}
