//! DeleteTopics: deletes topics by name or by ID.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol_codec::{ErrorCode, Uuid};
use serde::{Deserialize, Serialize};

use super::{Decide, Decision, Flags, protect_records};
use crate::error::ApiError;
use crate::image::MetadataImage;
use crate::image::configs::DELETION_PROTECTION;
use crate::image::record::MetadataRecord;

/// Kafka's default message for `UNKNOWN_TOPIC_OR_PARTITION`, sent when the name lookup fails.
pub const UNKNOWN_NAME: &str = "This server does not host this topic-partition.";
/// Kafka's default message for `UNKNOWN_TOPIC_ID`.
pub const UNKNOWN_ID: &str = "This server does not host this topic ID.";

/// Identifies a topic by name or by ID. An invalid request can specify both or neither.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicRef {
    pub name: Option<Arc<str>>,
    /// [`Uuid::ZERO`] if the topic is identified by name.
    pub id: Uuid,
}

/// The result of deleting one topic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeleteTopicResult {
    pub name: Option<Arc<str>>,
    pub topic_id: Uuid,
    pub result: Result<(), ApiError>,
}

/// A DeleteTopics request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeleteTopics {
    pub topics: Vec<TopicRef>,
}

impl Decide for DeleteTopics {
    type Outcome = Vec<DeleteTopicResult>;

    fn flags(&self) -> Flags {
        Flags::CLIENT
    }

    /// Returns the results in request order. A duplicate name or ID gets a single result.
    fn decide(&self, Decision { image, context, out, budget }: Decision<'_>) -> Self::Outcome {
        let Self { topics } = self;
        if context.rules.overrides().forbids_topic_deletion {
            return reject_all(topics);
        }
        let mut times_given: BTreeMap<(Option<&str>, Uuid), usize> = BTreeMap::new();
        let mut ids_given: BTreeSet<Uuid> = BTreeSet::new();
        let mut names_given: BTreeSet<&str> = BTreeSet::new();
        for topic in topics {
            *times_given.entry(key(topic)).or_default() += 1;
            match &topic.name {
                Some(name) if topic.id == Uuid::ZERO => {
                    names_given.insert(name);
                }
                Some(_) => {}
                None => {
                    ids_given.insert(topic.id);
                }
            }
        }
        let mut results = Vec::with_capacity(topics.len());
        for topic in topics {
            // Both copies of a duplicate are rejected with a single result.
            let Some(times) = times_given.remove(&key(topic)) else { continue };
            let (name, topic_id, result) = match resolve(image, topic, times > 1) {
                Ok((name, id)) if topic.name.is_some() && ids_given.contains(&id) => {
                    let error =
                        invalid("The provided topic name maps to an ID that was already supplied.");
                    (Some(name), id, Err(error))
                }
                // The request also lists this topic by name, and that entry carries the result for both.
                Ok((name, _)) if topic.name.is_none() && names_given.contains(&*name) => continue,
                Ok((name, id)) if image.configs.is_protected(&name) => {
                    let message = format!(
                        "Topic {name} is protected from deletion. To delete it, first set its config \
                         {DELETION_PROTECTION}=false."
                    );
                    (Some(name), id, Err(ApiError::new(ErrorCode::TopicDeletionDisabled, message)))
                }
                Ok((name, id)) => {
                    let partitions =
                        image.topics.by_id(&id).map_or(0, |topic| topic.partitions().len());
                    // Deleting a mirror topic is the way to copy it again.
                    let allowed = match image.mirrors.read_only(&id) {
                        Some(topic) if !topic.state.is_transfer() => Ok(()),
                        _ => protect_records(image, &name, "deleted"),
                    };
                    let allowed = allowed.and_then(|()| protect_source_fence(image, &name, &id));
                    let charged = allowed.and_then(|()| budget.charge(partitions));
                    if charged.is_ok() {
                        out.push(MetadataRecord::RemoveTopic { topic_id: id });
                    }
                    (Some(name), id, charged)
                }
                Err(error) => (topic.name.clone(), topic.id, Err(error)),
            };
            results.push(DeleteTopicResult { name, topic_id, result });
        }
        results
    }
}

/// Returns the results for a controller with `delete.topic.enable=false`.
fn reject_all(topics: &[TopicRef]) -> Vec<DeleteTopicResult> {
    let reject = |topic: &TopicRef| DeleteTopicResult {
        name: topic.name.clone(),
        topic_id: topic.id,
        result: Err(ApiError::new(ErrorCode::TopicDeletionDisabled, "Topic deletion is disabled.")),
    };
    topics.iter().map(reject).collect()
}

fn key(topic: &TopicRef) -> (Option<&str>, Uuid) {
    (topic.name.as_deref(), topic.id)
}

fn resolve(
    image: &MetadataImage,
    topic: &TopicRef,
    duplicate: bool,
) -> Result<(Arc<str>, Uuid), ApiError> {
    match &topic.name {
        Some(_) if topic.id != Uuid::ZERO => {
            Err(invalid("You may not specify both topic name and topic id."))
        }
        Some(_) if duplicate => Err(invalid("Duplicate topic name.")),
        Some(name) => match image.topics.by_name(name) {
            Some(found) => Ok((found.name.clone(), found.id)),
            None => Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, UNKNOWN_NAME)),
        },
        None if topic.id == Uuid::ZERO => Err(invalid("Neither topic name nor id were specified.")),
        None if duplicate => Err(invalid("Duplicate topic id.")),
        None => match image.topics.by_id(&topic.id) {
            Some(found) => Ok((found.name.clone(), found.id)),
            None => Err(ApiError::new(ErrorCode::UnknownTopicId, UNKNOWN_ID)),
        },
    }
}

fn invalid(message: &str) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

/// Rejects the deletion of a topic whose mirror state is needed to lift its source fence.
fn protect_source_fence(image: &MetadataImage, name: &str, id: &Uuid) -> Result<(), ApiError> {
    let fenced = image.mirrors.topic(id).filter(|topic| topic.source_fence.is_some());
    let Some(topic) = fenced else { return Ok(()) };
    Err(ApiError::invalid(format!(
        "Topic {name} stores the original configs of its fenced source. First run `barnabas mirror unfence {} \
         --topics {name}`, and wait up to a minute. If the source is gone, make all topics writable and delete the mirror.",
        topic.mirror
    )))
}
