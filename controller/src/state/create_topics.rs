//! CreateTopics: validates names and configs and assigns replicas. Each topic succeeds or fails independently.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use node_common::internal_topics::find as find_internal;
use protocol_codec::{BrokerId, ErrorCode, Uuid};
use serde::{Deserialize, Serialize};

use super::alter_configs::check_value_length;
use super::limits::MetadataUsage;
use super::random::SeededRandom;
use super::{
    Decide, Decision, DecisionContext, Flags, Proposal, RECORDS_PER_USER_OP_MAX, default_replicas,
    internal_topics, placement, schedule, topic_name,
};
use crate::config_rules::{ConfigMap, ConfigRules, TopicChange};
use crate::error::ApiError;
use crate::image::MetadataImage;
use crate::image::configs::ConfigResource;
use crate::image::leader_racks::{LEADER_RACKS, LeaderRacks};
use crate::image::record::MetadataRecord;
use crate::image::topics::{
    DEFAULT_REPLICATION_FACTOR, LEADER_RECOVERED, PartitionRegistration, UNASSIGNED_DIRECTORY,
};

/// A topic to create.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NewTopic {
    pub name: Arc<str>,
    /// -1 for the default, or when there are assignments.
    pub num_partitions: i32,
    /// -1 for the default, or when there are assignments.
    pub replication_factor: i16,
    /// Partition indexes with their replicas. If empty, the controller assigns the replicas.
    pub assignments: Vec<(i32, Vec<BrokerId>)>,
    pub configs: Vec<(Arc<str>, Option<Arc<str>>)>,
}

/// The result of creating one topic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreateTopicResult {
    pub name: Arc<str>,
    pub result: Result<CreatedTopic, ApiError>,
}

/// The properties of a newly created topic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreatedTopic {
    /// With `validate_only`, an unused ID.
    pub topic_id: Uuid,
    pub num_partitions: i32,
    pub replication_factor: i16,
    /// The configs that were set on creation, without defaults.
    pub configs: BTreeMap<Arc<str>, Arc<str>>,
}

/// A CreateTopics request with the defaults of the broker that received it, which the controller can override.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CreateTopics {
    pub topics: Vec<NewTopic>,
    pub validate_only: bool,
    /// `num.partitions`, for topics that specify -1.
    pub default_num_partitions: i32,
    /// `default.replication.factor`, for topics that specify -1.
    pub default_replication_factor: i16,
    /// Whether `default_replication_factor` follows the number of brokers, so that its topics grow when more join.
    #[serde(default)]
    pub is_factor_automatic: bool,
}

impl Decide for CreateTopics {
    type Outcome = Vec<CreateTopicResult>;

    fn flags(&self) -> Flags {
        Flags::CLIENT
    }

    fn may_use_reserve(&self, _: &dyn ConfigRules) -> bool {
        // Consumer groups need their coordinator's internal topic.
        self.topics.iter().all(|topic| find_internal(&topic.name).is_some())
    }

    /// Returns the results in request order, followed by the errors for duplicates and for the metadata topic.
    fn decide(&self, Decision { image, context, out, budget }: Decision<'_>) -> Self::Outcome {
        let request = &self.with_defaults(image, context);
        let mut random = SeededRandom::new(context.seed);
        let mut occurrences: BTreeMap<&Arc<str>, usize> = BTreeMap::new();
        for topic in &request.topics {
            *occurrences.entry(&topic.name).or_default() += 1;
        }
        if let Some(error) = too_many_partitions(request, &occurrences) {
            let names: BTreeSet<&Arc<str>> = occurrences.into_keys().collect();
            return names.into_iter().map(|name| failed(name, error.clone())).collect();
        }

        let mut results = Vec::with_capacity(request.topics.len());
        let mut last_results = Vec::new();
        let mut usage = MetadataUsage::new(image, context);
        for topic in &request.topics {
            match occurrences.get(&topic.name) {
                Some(1) if &*topic.name == topic_name::CLUSTER_METADATA_TOPIC => {
                    let message = "Creation of internal topic __cluster_metadata is prohibited.";
                    last_results.push(failed(&topic.name, invalid_request(message)));
                }
                Some(1) => {
                    let before = out.len();
                    let created = create(image, request, topic, context, &mut random, out);
                    let result = created.and_then(|created| {
                        // The owners of internal topics must keep working when other topics have reached a limit.
                        if image.internal_topic(&topic.name).is_none() {
                            usage.try_add(&out[before..])?;
                        }
                        budget.charge(usize::try_from(created.num_partitions).unwrap_or(0))?;
                        Ok(created)
                    });
                    if result.is_err() {
                        out.truncate(before);
                    }
                    results.push(CreateTopicResult { name: topic.name.clone(), result });
                }
                Some(_) => {
                    occurrences.remove(&topic.name);
                    last_results
                        .push(failed(&topic.name, invalid_request("Duplicate topic name.")));
                }
                None => {}
            }
        }
        results.append(&mut last_results);
        if request.validate_only {
            out.clear();
        }
        results
    }
}

impl CreateTopics {
    /// Returns this request with the defaults of the controller and of schedule topics.
    fn with_defaults(&self, image: &MetadataImage, context: &DecisionContext<'_>) -> Self {
        let overrides = context.rules.overrides();
        Self {
            default_num_partitions: overrides.num_partitions.unwrap_or(self.default_num_partitions),
            default_replication_factor: overrides
                .replication_factor
                .unwrap_or(self.default_replication_factor),
            is_factor_automatic: self.is_factor_automatic && overrides.replication_factor.is_none(),
            ..schedule::with_defaults(image, self).into_owned()
        }
    }
}

/// Checks the per-request limit before any replicas are placed or memory is allocated.
fn too_many_partitions(
    request: &CreateTopics,
    occurrences: &BTreeMap<&Arc<str>, usize>,
) -> Option<ApiError> {
    let total: usize = request
        .topics
        .iter()
        .filter(|topic| occurrences.get(&topic.name) == Some(&1))
        .map(|topic| match topic.num_partitions {
            _ if !topic.assignments.is_empty() => topic.assignments.len(),
            -1 => usize::try_from(request.default_num_partitions).unwrap_or(0),
            count => usize::try_from(count).unwrap_or(0),
        })
        .fold(0, usize::saturating_add);
    (total > RECORDS_PER_USER_OP_MAX).then(|| {
        ApiError::new(
            ErrorCode::PolicyViolation,
            "Excessively large number of partitions per request.",
        )
    })
}

fn create(
    image: &MetadataImage,
    request: &CreateTopics,
    topic: &NewTopic,
    context: &DecisionContext<'_>,
    random: &mut SeededRandom,
    out: &mut Vec<MetadataRecord>,
) -> Result<CreatedTopic, ApiError> {
    check_name(image, &topic.name)?;
    let configs = checked_configs(image, topic, context)?;
    schedule::check_creation(image, topic)?;
    let partitions = if topic.assignments.is_empty() {
        let racks = LeaderRacks::of_value(configs.get(LEADER_RACKS));
        auto_assigned_partitions(image, request, topic, racks, random)?
    } else {
        assigned_partitions(image, topic)?
    };
    internal_topics::check_creation(image, &topic.name, partitions.len(), &configs)?;

    let topic_id = unused_topic_id(image, random);
    let replication_factor = partitions.first().map_or(0, |partition| partition.replicas.len());
    let change =
        TopicChange::Create { partitions: partitions.len(), replication_factor, configs: &configs };
    context.rules.check_policies(&image.configs, &topic.name, change)?;
    let created = CreatedTopic {
        topic_id,
        num_partitions: i32::try_from(partitions.len()).unwrap_or(i32::MAX),
        replication_factor: i16::try_from(replication_factor).unwrap_or(i16::MAX),
        configs,
    };
    out.push(MetadataRecord::Topic { name: topic.name.clone(), topic_id });
    for (name, value) in &created.configs {
        let resource = ConfigResource::topic(topic.name.clone());
        let value = Some(value.clone());
        out.push(MetadataRecord::Config { resource, name: name.clone(), value });
    }
    let is_default = topic.replication_factor == -1 && topic.assignments.is_empty();
    if is_default && request.is_factor_automatic && replication_factor < DEFAULT_REPLICATION_FACTOR
    {
        out.push(default_replicas::mark(&topic.name, Some(replication_factor)));
    }
    for (partition_id, registration) in (0..).zip(partitions) {
        out.push(MetadataRecord::Partition { topic_id, partition_id, registration });
    }
    Ok(created)
}

pub(crate) fn check_name(image: &MetadataImage, name: &Arc<str>) -> Result<(), ApiError> {
    if image.topics.by_name(name).is_some() {
        return Err(ApiError::new(
            ErrorCode::TopicAlreadyExists,
            format!("Topic '{name}' already exists."),
        ));
    }
    let invalid = |message| Err(ApiError::new(ErrorCode::InvalidTopicException, message));
    // A topic such as `..consumer_offsets` must not keep an internal topic from being created.
    if let Some(colliding) = image.topics.colliding(name).filter(|_| find_internal(name).is_none())
    {
        return invalid(format!("Topic '{name}' collides with existing topic: {colliding}"));
    }
    topic_name::invalid_reason(name).map_or(Ok(()), invalid)
}

fn checked_configs(
    image: &MetadataImage,
    topic: &NewTopic,
    context: &DecisionContext<'_>,
) -> Result<ConfigMap, ApiError> {
    let without_value: Vec<&str> = topic
        .configs
        .iter()
        .filter(|(_, value)| value.is_none())
        .map(|(name, _)| &**name)
        .collect();
    if !without_value.is_empty() {
        return Err(ApiError::new(
            ErrorCode::InvalidConfig,
            format!("Null value not supported for topic configs: {}", without_value.join(",")),
        ));
    }
    let configs: ConfigMap = topic
        .configs
        .iter()
        .filter_map(|(name, value)| Some((name.clone(), value.clone()?)))
        .collect();
    check_configs(image, &topic.name, &configs, context)?;
    Ok(configs)
}

/// Validates the configs of a new topic.
pub(crate) fn check_configs(
    image: &MetadataImage,
    name: &Arc<str>,
    configs: &ConfigMap,
    context: &DecisionContext<'_>,
) -> Result<(), ApiError> {
    configs.values().try_for_each(|value| check_value_length(value))?;
    internal_topics::check_schedule(name, configs)?;
    if !configs.is_empty() {
        let resource = ConfigResource::topic(name.clone());
        context.rules.validate(&resource, configs, &ConfigMap::new())?;
        context.check(
            image,
            Proposal::TopicConfigs { proposed: configs, existing: &ConfigMap::new() },
        )?;
    }
    Ok(())
}

fn auto_assigned_partitions(
    image: &MetadataImage,
    request: &CreateTopics,
    topic: &NewTopic,
    racks: LeaderRacks<'_>,
    random: &mut SeededRandom,
) -> Result<Vec<PartitionRegistration>, ApiError> {
    if topic.replication_factor < -1 || topic.replication_factor == 0 {
        return Err(ApiError::new(
            ErrorCode::InvalidReplicationFactor,
            "Replication factor must be larger than 0, or -1 to use the default value.",
        ));
    }
    if topic.num_partitions < -1 || topic.num_partitions == 0 {
        return Err(ApiError::new(
            ErrorCode::InvalidPartitions,
            "Number of partitions was set to an invalid non-positive value.",
        ));
    }
    let num_partitions = if topic.num_partitions == -1 {
        request.default_num_partitions
    } else {
        topic.num_partitions
    };
    let replication_factor = if topic.replication_factor == -1 {
        request.default_replication_factor
    } else {
        topic.replication_factor
    };
    let unable = |reason: String| {
        ApiError::new(
            ErrorCode::InvalidReplicationFactor,
            format!("Unable to replicate the partition {replication_factor} time(s): {reason}"),
        )
    };
    let count = usize::try_from(num_partitions).unwrap_or(0);
    let assignments =
        placement::assign_replicas(&image.brokers, count, replication_factor, racks, random)
            .map_err(|error| unable(error.to_string()))?;
    assignments
        .into_iter()
        .map(|replicas| {
            new_partition(image, replicas).ok_or_else(|| {
                let reason = "All brokers are currently fenced or in controlled shutdown.";
                unable(reason.to_owned())
            })
        })
        .collect()
}

fn assigned_partitions(
    image: &MetadataImage,
    topic: &NewTopic,
) -> Result<Vec<PartitionRegistration>, ApiError> {
    let unset = |field: &str| {
        let message =
            format!("A manual partition assignment was specified, but {field} was not set to -1.");
        Err(invalid_request(&message))
    };
    if topic.replication_factor != -1 {
        return unset("replication factor");
    }
    if topic.num_partitions != -1 {
        return unset("numPartitions");
    }
    let mut partitions = BTreeMap::new();
    let mut replication_factor = None;
    for (partition_id, brokers) in &topic.assignments {
        if partitions.contains_key(partition_id) {
            return Err(invalid_assignment(format!(
                "Found multiple manual partition assignments for partition {partition_id}"
            )));
        }
        let partition = assigned_partition(image, *partition_id, brokers, replication_factor)?;
        replication_factor = Some(brokers.len());
        partitions.insert(*partition_id, partition);
    }
    if !partitions.keys().copied().eq((0..).take(partitions.len())) {
        return Err(invalid_assignment(
            "partitions should be a consecutive 0-based integer sequence".to_owned(),
        ));
    }
    Ok(partitions.into_values().collect())
}

/// Creates a partition from a manual replica assignment.
pub(super) fn assigned_partition(
    image: &MetadataImage,
    partition_id: i32,
    brokers: &[BrokerId],
    replication_factor: Option<usize>,
) -> Result<PartitionRegistration, ApiError> {
    check_assignment(image, brokers, replication_factor)?;
    check_uncordoned(image, brokers, &[])?;
    new_partition(image, brokers.to_vec()).ok_or_else(|| {
        invalid_assignment(format!(
            "All brokers specified in the manual partition assignment for partition \
             {partition_id} are fenced or in controlled shutdown."
        ))
    })
}

/// Validates a manual replica assignment. If `replication_factor` is given, the number of replicas must match it.
pub(super) fn check_assignment(
    image: &MetadataImage,
    brokers: &[BrokerId],
    replication_factor: Option<usize>,
) -> Result<(), ApiError> {
    if brokers.is_empty() {
        return Err(invalid_assignment(
            "The manual partition assignment includes an empty replica list.".to_owned(),
        ));
    }
    let mut sorted = brokers.to_vec();
    sorted.sort_unstable();
    let mut previous = None;
    for broker in &sorted {
        if image.brokers.get(*broker).is_none() {
            return Err(invalid_assignment(format!(
                "The manual partition assignment includes broker {broker}, but no such broker is \
                 registered."
            )));
        }
        if previous == Some(broker) {
            return Err(invalid_assignment(format!(
                "The manual partition assignment includes the broker {broker} more than once."
            )));
        }
        previous = Some(broker);
    }
    match replication_factor {
        Some(expected) if expected != brokers.len() => Err(invalid_assignment(format!(
            "The manual partition assignment includes a partition with {} replica(s), but this is \
             not consistent with previous partitions, which have {expected} replica(s).",
            brokers.len()
        ))),
        Some(_) | None => Ok(()),
    }
}

/// Rejects an assignment that adds a replica to a cordoned broker (KIP-1066). Unlike in Kafka, a cordoned broker may
/// keep one of the `current` replicas, so that the other replicas of its partitions can still be reassigned.
pub(super) fn check_uncordoned(
    image: &MetadataImage,
    brokers: &[BrokerId],
    current: &[BrokerId],
) -> Result<(), ApiError> {
    let added = brokers.iter().filter(|id| !current.contains(id));
    match added.filter(|id| image.brokers.is_cordoned(**id)).min() {
        Some(broker) => Err(invalid_assignment(format!(
            "The manual partition assignment includes broker {broker}, but all its log directories \
             are cordoned."
        ))),
        None => Ok(()),
    }
}

/// Creates a partition with the active replicas as its ISR and the first of them as its leader, unless it is in
/// maintenance mode. Returns `None` if no
/// replica is active.
pub(crate) fn new_partition(
    image: &MetadataImage,
    replicas: Vec<BrokerId>,
) -> Option<PartitionRegistration> {
    let isr: Vec<BrokerId> =
        replicas.iter().copied().filter(|id| image.brokers.is_active(*id)).collect();
    let leader = isr.iter().find(|id| !image.brokers.is_in_maintenance(**id)).or(isr.first());
    Some(PartitionRegistration {
        leader: Some(*leader?),
        directories: replicas.iter().map(|id| default_dir(image, *id)).collect(),
        replicas,
        isr,
        leader_recovery_state: LEADER_RECOVERED,
        ..PartitionRegistration::default()
    })
}

/// Returns the directory for a new replica if the broker has only one. Otherwise the directory is unassigned until the
/// broker chooses one and reports it.
fn default_dir(image: &MetadataImage, broker_id: BrokerId) -> Uuid {
    match image.brokers.get(broker_id).map(|broker| &*broker.log_dirs) {
        Some([only]) => *only,
        Some(_) | None => UNASSIGNED_DIRECTORY,
    }
}

pub(crate) fn unused_topic_id(image: &MetadataImage, random: &mut SeededRandom) -> Uuid {
    loop {
        let id = random.topic_id();
        if image.topics.by_id(&id).is_none() {
            return id;
        }
    }
}

fn failed(name: &Arc<str>, error: ApiError) -> CreateTopicResult {
    CreateTopicResult { name: name.clone(), result: Err(error) }
}

fn invalid_request(message: &str) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

fn invalid_assignment(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidReplicaAssignment, message)
}
