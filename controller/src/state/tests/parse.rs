//! Parses the commands of a scenario.

use protocol_codec::{BrokerId, LeaderEpoch, Offset, Uuid};

use crate::acl::{
    AclBinding, AclBindingFilter, OPERATIONS, PATTERN_TYPES, PERMISSION_TYPES, RESOURCE_TYPES,
};
use crate::command::{
    AlterClientQuotas, AlterConfigs, AlterPartition, AlterPartitionReassignments,
    AlterUserScramCredentials, AnyCommand, AssignReplicasToDirs, Bootstrap, BrokenLink,
    BrokerHeartbeat, BrokerIntent, BypassLinks, ChangeDelegationToken, ConfigChange,
    ConfigOperation, ConfigOperations, CreateAcls, CreateDelegationToken, CreatePartitions,
    CreateTopics, DeleteAcls, DeleteTopics, ElectLeaders, ElectionType, FeatureUpdate, FenceBroker,
    InSyncReplica, IsrChange, LinkReport, LogEnd, LogReport, LogState, MaintainPartitions,
    NewPartitions, NewTopic, PartitionRef, QuotaAlteration, Reassignment, RegisterBroker,
    RemoveExpiredTokens, ReplicaDirectory, ReportLogs, RequesterCredential, ScramDeletion,
    SkipLeaderEpochs, TokenChange, TopicRef, UnfenceBroker, UnregisterBroker, UpdateFeatures,
    UpgradeType,
};
use crate::image::MetadataImage;
use crate::image::brokers::BrokerFeature;
use crate::image::client_quotas::QuotaEntity;
use crate::image::configs::{ConfigResource, ConfigResourceType};
use crate::image::security::ScramCredential;

pub(super) fn command(line: &str, image: &MetadataImage) -> AnyCommand {
    let mut words = line.split(' ');
    let verb = words.next().unwrap();
    let words: Vec<&str> = words.collect();
    match verb {
        "bootstrap" => AnyCommand::Bootstrap(Bootstrap {
            cluster_id: words[0].into(),
            credentials: words[1..].iter().map(|word| credential(word)).collect(),
        }),
        "register" => AnyCommand::RegisterBroker(register(&words, image)),
        "unregister" => {
            AnyCommand::UnregisterBroker(UnregisterBroker { broker_id: number(words[0]) })
        }
        "fence" | "unfence" | "heartbeat" | "isr" | "report" => broker_command(verb, &words, image),
        "elect" => elect(&words),
        "reassign" => reassign(&words),
        "balance" => super::balancer::command(&words, image),
        "bypass" => bypass(&words),
        "skip-epochs" => skip_epochs(&words),
        "maintain" => {
            AnyCommand::MaintainPartitions(MaintainPartitions { prefer: words == ["prefer"] })
        }
        "assign-dir" => assign_directory(&words, image),
        "create" => AnyCommand::CreateTopics(create(&words)),
        "delete" => AnyCommand::DeleteTopics(DeleteTopics {
            topics: words.iter().map(|word| topic_ref(word, image)).collect(),
        }),
        "partitions" => AnyCommand::CreatePartitions(CreatePartitions {
            topics: words.split(|word| *word == "|").map(new_partitions).collect(),
            validate_only: false,
        }),
        "alter" => AnyCommand::AlterConfigs(AlterConfigs {
            changes: words.split(|word| *word == "|").map(incremental).collect(),
            validate_only: false,
        }),
        "replace" => AnyCommand::AlterConfigs(AlterConfigs {
            changes: vec![ConfigChange {
                resource: resource(words[0]),
                operations: ConfigOperations::Replace(
                    words[1..].iter().map(|word| config_entry(word)).collect(),
                ),
            }],
            validate_only: false,
        }),
        "features" => AnyCommand::UpdateFeatures(features(&words)),
        "allow" | "deny" => {
            let permission = &verb.to_uppercase();
            let acls = words.split(|word| *word == "|").map(|words| acl(permission, words));
            AnyCommand::CreateAcls(CreateAcls { acls: acls.collect() })
        }
        "take-back" => AnyCommand::DeleteAcls(DeleteAcls {
            filters: words.split(|word| *word == "|").map(acl_filter).collect(),
        }),
        "token" => AnyCommand::CreateDelegationToken(token(&words)),
        "scram-token" => AnyCommand::CreateDelegationToken(scram_token(&words)),
        "change-token" => AnyCommand::ChangeDelegationToken(change_token(&words, image)),
        "expire-tokens" => {
            AnyCommand::RemoveExpiredTokens(RemoveExpiredTokens { now_ms: i64::MAX })
        }
        "expire-tokens-with-earlier-time" => {
            AnyCommand::RemoveExpiredTokens(RemoveExpiredTokens { now_ms: i64::MIN })
        }
        "scram" => AnyCommand::AlterUserScramCredentials(scram(&words)),
        "quotas" => AnyCommand::AlterClientQuotas(AlterClientQuotas {
            alterations: words.split(|word| *word == "|").map(quotas).collect(),
            validate_only: false,
        }),
        other => panic!("unknown command {other}"),
    }
}

/// `BROKER TOPIC-PARTITION DIRECTORY...`
fn assign_directory(words: &[&str], image: &MetadataImage) -> AnyCommand {
    let broker_id = number(words[0]);
    let (topic, partition_id) = words[1].rsplit_once('-').unwrap();
    let replica = |word: &&str| ReplicaDirectory {
        topic_id: topic_id(topic, image),
        partition_id: number(partition_id),
        directory: directory(number(word)),
    };
    let broker_epoch = epoch(broker_id, image);
    let replicas = words[2..].iter().map(replica).collect();
    AnyCommand::AssignReplicasToDirs(AssignReplicasToDirs { broker_id, broker_epoch, replicas })
}

/// `REQUESTER ...`: like [`token`], for a requester that authenticated with SCRAM-SHA-256.
fn scram_token(words: &[&str]) -> CreateDelegationToken {
    CreateDelegationToken {
        requester: words[0].into(),
        requester_credential: RequesterCredential::Scram(1),
        ..token(&words[1..])
    }
}

/// `OPERATION TYPE:NAME:PATTERN PRINCIPAL [HOST]`
fn acl(permission: &str, words: &[&str]) -> AclBinding {
    let resource: Vec<&str> = words[1].split(':').collect();
    AclBinding {
        resource_type: code(RESOURCE_TYPES, resource[0]),
        resource_name: resource[1].into(),
        pattern_type: code(PATTERN_TYPES, resource[2]),
        principal: words[2].into(),
        host: words.get(3).copied().unwrap_or("*").replace("(empty)", "").into(),
        operation: code(OPERATIONS, words[0]),
        permission_type: code(PERMISSION_TYPES, permission),
    }
}

/// `PERMISSION OPERATION TYPE:NAME:PATTERN PRINCIPAL HOST`, with `?` for any text.
fn acl_filter(words: &[&str]) -> AclBindingFilter {
    let acl = acl(words[0], &words[1..]);
    let text = |text: std::sync::Arc<str>| (&*text != "?").then_some(text);
    AclBindingFilter {
        resource_type: acl.resource_type,
        resource_name: text(acl.resource_name),
        pattern_type: acl.pattern_type,
        principal: text(acl.principal),
        host: text(acl.host),
        operation: acl.operation,
        permission_type: acl.permission_type,
    }
}

/// Returns Kafka's code for a name, or -1 for an unknown name.
fn code(words: &[&str], word: &str) -> i8 {
    words.iter().position(|known| *known == word).map_or(-1, |code| code.try_into().unwrap())
}

/// `token OWNER MAX_LIFETIME EXPIRY_TIME RENEWER...`
fn token(words: &[&str]) -> CreateDelegationToken {
    CreateDelegationToken {
        owner: words[0].into(),
        requester: "User:maker".into(),
        renewers: words[3..].iter().map(|word| (*word).into()).collect(),
        max_lifetime_ms: number(words[1]),
        expiry_time_ms: number(words[2]),
        requester_credential: RequesterCredential::External,
    }
}

/// `change-token OWNER REQUESTER renew|expire|remove [MILLISECONDS]`
fn change_token(words: &[&str], image: &MetadataImage) -> ChangeDelegationToken {
    let token = image.delegation_tokens.iter().find(|token| *token.owner == *words[0]);
    let period = || number(words[3]);
    ChangeDelegationToken {
        token_id: token.map_or("none".into(), |token| token.token_id.clone()),
        requester: words[1].into(),
        change: match words[2] {
            "renew" => TokenChange::Renew { period_ms: period() },
            "expire" => TokenChange::Expire { period_ms: period() },
            "remove" => TokenChange::Remove,
            other => panic!("unknown change {other}"),
        },
    }
}

/// `scram -USER/MECHANISM ... USER/MECHANISM/ITERATIONS ...`
fn scram(words: &[&str]) -> AlterUserScramCredentials {
    let deletion = |word: &str| {
        let (user, mechanism) = word.split_once('/').unwrap();
        ScramDeletion { user: user.into(), mechanism: number(mechanism) }
    };
    let deletions = words.iter().filter_map(|word| word.strip_prefix('-'));
    let upsertions = words.iter().filter(|word| !word.starts_with('-'));
    AlterUserScramCredentials {
        deletions: deletions.map(deletion).collect(),
        upsertions: upsertions.map(|word| credential(word)).collect(),
    }
}

/// `USER/MECHANISM/ITERATIONS`, and `/BYTES` for the length of the salt.
fn credential(word: &str) -> ScramCredential {
    let parts: Vec<&str> = word.split('/').collect();
    ScramCredential {
        user: parts[0].into(),
        mechanism: number(parts[1]),
        salt: vec![1; parts.get(3).map_or(1, |bytes| number(bytes))],
        stored_key: vec![2],
        server_key: vec![3],
        iterations: number(parts[2]),
    }
}

/// `features upgrade|downgrade|unsafe-downgrade|unknown [dry-run] NAME=LEVEL ...`
fn features(words: &[&str]) -> UpdateFeatures {
    let upgrade_type = match words[0] {
        "upgrade" => Some(UpgradeType::Upgrade),
        "downgrade" => Some(UpgradeType::SafeDowngrade),
        "unsafe-downgrade" => Some(UpgradeType::UnsafeDowngrade),
        "unknown" => None,
        other => panic!("unknown upgrade type {other}"),
    };
    let update = |word: &&str| {
        let (name, level) = word.split_once('=')?;
        Some(FeatureUpdate { name: name.into(), level: number(level), upgrade_type })
    };
    let updates = words[1..].iter().filter_map(update).collect();
    UpdateFeatures { updates, validate_only: words.contains(&"dry-run") }
}

/// `quotas user=alice+client-id=<default> KEY=VALUE KEY=none ... | ...`
fn quotas(words: &[&str]) -> QuotaAlteration {
    let part = |part: &str| {
        let (kind, name) = part.split_once('=')?;
        Some((kind.into(), (name != "<default>").then(|| name.into())))
    };
    let mut entity: QuotaEntity = words[0].split('+').filter_map(part).collect();
    entity.sort();
    let op = |word: &&str| {
        let (key, value) = word.split_once('=').unwrap();
        (key.into(), (value != "none").then(|| value.parse().unwrap()))
    };
    QuotaAlteration { entity, ops: words[1..].iter().map(op).collect() }
}

/// `elect preferred|unclean [t-0 ...]`
fn elect(words: &[&str]) -> AnyCommand {
    let election = match words[0] {
        "preferred" => ElectionType::Preferred,
        "unclean" => ElectionType::Unclean,
        other => panic!("unknown election {other}"),
    };
    let partitions: Vec<_> = words[1..].iter().map(|word| partition(word)).collect();
    AnyCommand::ElectLeaders(ElectLeaders {
        election,
        partitions: (!partitions.is_empty()).then_some(partitions),
    })
}

/// `reassign [same-factor] t-0=1,2 t-1=cancel`
fn reassign(words: &[&str]) -> AnyCommand {
    let same_factor = words[0] == "same-factor";
    let reassignment = |word: &&str| {
        let (named, replicas) = word.split_once('=').unwrap();
        let replicas = (replicas != "cancel").then(|| ids(replicas));
        Reassignment { partition: partition(named), replicas }
    };
    AnyCommand::AlterPartitionReassignments(AlterPartitionReassignments {
        reassignments: words[usize::from(same_factor)..].iter().map(reassignment).collect(),
        allow_replication_factor_change: !same_factor,
    })
}

/// `skip-epochs BROKER [restored] [t-0=EPOCH]`
fn skip_epochs(words: &[&str]) -> AnyCommand {
    let ahead = words.iter().find_map(|word| word.split_once('='));
    AnyCommand::SkipLeaderEpochs(SkipLeaderEpochs {
        broker_id: number(words[0]),
        is_rolled_back: words.contains(&"restored"),
        ahead: ahead.map(|(log, epoch)| (partition(log), LeaderEpoch(number(epoch)))),
    })
}

/// `TOPIC-NUMBER`
fn partition(word: &str) -> PartitionRef {
    let (topic, partition_id) = word.rsplit_once('-').unwrap();
    PartitionRef { topic: topic.into(), partition_id: number(partition_id) }
}

/// `VERB BROKER [stale] ...`
fn broker_command(verb: &str, words: &[&str], image: &MetadataImage) -> AnyCommand {
    let broker_id = number(words[0]);
    let broker_epoch = epoch(broker_id, image) - i64::from(words.contains(&"stale"));
    match verb {
        "fence" => AnyCommand::FenceBroker(FenceBroker { broker_id, broker_epoch }),
        "unfence" => AnyCommand::UnfenceBroker(UnfenceBroker { broker_id, broker_epoch }),
        "heartbeat" => heartbeat(broker_id, broker_epoch, &words[1..]),
        "isr" => {
            let partitions =
                words[1..].split(|word| *word == "|").map(|words| isr(words, image)).collect();
            AnyCommand::AlterPartition(AlterPartition { broker_id, broker_epoch, partitions })
        }
        "report" => {
            let logs = vec![log_report(&words[1..], image)];
            AnyCommand::ReportLogs(ReportLogs { broker_id, broker_epoch, logs })
        }
        other => panic!("unknown command {other}"),
    }
}

/// `TOPIC-PARTITION absent|offline|LAST_EPOCH:END_OFFSET[:HIGH_WATERMARK] [late]`. A late report is from the
/// previous leader epoch.
fn log_report(words: &[&str], image: &MetadataImage) -> LogReport {
    let PartitionRef { topic, partition_id } = partition(words[0]);
    let topic = image.topics.by_name(&topic).unwrap();
    let state = match words[1].split(':').collect::<Vec<_>>()[..] {
        ["absent"] => LogState::Absent,
        ["offline"] => LogState::Offline,
        ["damaged", high_watermark] => LogState::Damaged { high_watermark: number(high_watermark) },
        ref numbers => LogState::Present(LogEnd {
            last_epoch: LeaderEpoch::from_wire(number(numbers[0])),
            end_offset: number(numbers[1]),
            high_watermark: numbers.get(2).map_or(Offset::ZERO, |offset| number(offset)),
        }),
    };
    let current = topic.partition(partition_id).unwrap().leader_epoch;
    let leader_epoch = LeaderEpoch(current.0 - i32::from(words.contains(&"late")));
    LogReport { topic_id: topic.id, partition_id, leader_epoch, state }
}

/// Returns the epoch of a broker's registration, or -1 if it has none.
fn epoch(broker_id: BrokerId, image: &MetadataImage) -> i64 {
    image.brokers.get(broker_id).map_or(-1, |broker| broker.epoch)
}

fn number<T: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> T {
    text.parse().unwrap()
}

/// Returns the directory ID with this number.
pub(super) fn directory(number: u8) -> Uuid {
    let mut bytes = [0; 16];
    bytes[15] = number;
    Uuid::from_bytes(bytes)
}

/// `register BROKER [dirs=11,12] [stopped=EPOCH] [replaces=EPOCH] [repeated] [bucket] [inherits-min-isr]
/// [FEATURE=NEWEST]`. The incarnation ID is new unless `repeated` is given.
fn register(words: &[&str], image: &MetadataImage) -> RegisterBroker {
    let broker_id = number(words[0]);
    let new_process = Uuid::from_bytes(u128::from(image.last_applied.index + 1).to_be_bytes());
    let mut request =
        RegisterBroker { broker_id, incarnation_id: new_process, ..RegisterBroker::default() };
    for word in &words[1..] {
        match word.split_once('=').unwrap_or((word, "")) {
            ("repeated", _) => {
                request.incarnation_id = image.brokers.get(broker_id).unwrap().incarnation_id;
            }
            ("bucket", _) => request.settings.has_bucket = true,
            ("inherits-min-isr", _) => request.settings.inherits_min_isr = true,
            ("rack", rack) => request.rack = Some(rack.into()),
            ("dirs", dirs) => {
                request.log_dirs = dirs.split(',').map(|dir| directory(number(dir))).collect();
            }
            ("cluster", id) => request.cluster_id = Some(id.into()),
            (name, newest) if name.ends_with(".version") => {
                let max_supported = number(newest);
                let min_supported = if name == "metadata.version" { 7 } else { 0 };
                let name = name.into();
                request.features.push(BrokerFeature { name, min_supported, max_supported });
            }
            ("replaces", epoch) => request.replaces_epoch = Some(number(epoch)),
            ("stopped", epoch) => request.previous_broker_epoch = Some(number(epoch)),
            (other, _) => panic!("unknown {other}"),
        }
    }
    request
}

/// `bypass FROM>TO... [demoted=BROKER] [waiting=BROKER]`
fn bypass(words: &[&str]) -> AnyCommand {
    let mut bypass = BypassLinks::default();
    for word in words {
        match word.split_once(['=', '>']).unwrap() {
            ("demoted", id) => bypass.demoted.push(number(id)),
            ("waiting", id) => bypass.waiting_leaders.push(number(id)),
            (from, to) => bypass.links.push(BrokenLink { from: number(from), to: number(to) }),
        }
    }
    AnyCommand::BypassLinks(bypass)
}

/// `heartbeat BROKER [applied=N] [shut-down] [offline=11,12] [full=13] [hung=14] [stall=14:MS] [cordoned]`.
/// Without `applied`, the broker has applied all metadata.
fn heartbeat(broker_id: BrokerId, broker_epoch: i64, words: &[&str]) -> AnyCommand {
    let mut applied = u64::MAX;
    let mut intent = BrokerIntent::Serve;
    let mut offline_dirs = Vec::new();
    let mut full_dirs = Vec::new();
    let mut hung_dirs = Vec::new();
    let mut dir_stalls_ms = Vec::new();
    let directories = |dirs: &str| dirs.split(',').map(|dir| directory(number(dir))).collect();
    for word in words {
        match word.split_once('=') {
            Some(("applied", index)) => applied = number(index),
            Some(("offline", dirs)) => offline_dirs = directories(dirs),
            Some(("stall", stall)) => {
                let (dir, ms) = stall.split_once(':').unwrap();
                dir_stalls_ms.push((directory(number(dir)), number(ms)));
            }
            Some(("hung", dirs)) => hung_dirs = directories(dirs),
            Some(("full", dirs)) => full_dirs = directories(dirs),
            None if *word == "shut-down" => intent = BrokerIntent::ShutDown,
            None if *word == "hand-over" => intent = BrokerIntent::HandOver,
            None if ["stale", "cordoned"].contains(word) => {}
            _ => panic!("unknown {word}"),
        }
    }
    AnyCommand::BrokerHeartbeat(BrokerHeartbeat {
        broker_id,
        broker_epoch,
        applied,
        intent,
        offline_dirs,
        full_dirs,
        hung_dirs,
        dir_stalls_ms,
        is_cordoned: words.contains(&"cordoned"),
        links: LinkReport::default(),
    })
}

/// `TOPIC-PARTITION BROKER[@EPOCH],... [flushed] [resign] [repeated] [slow=BROKER] [leader-epoch=+N] [partition-epoch=-N]`,
/// the epochs being relative to the current ones.
fn isr(words: &[&str], image: &MetadataImage) -> IsrChange {
    let (name, partition_id) = words[0].rsplit_once('-').unwrap();
    let topic = image.topics.by_name(name);
    let partition = topic.and_then(|topic| topic.partition(number(partition_id)));
    let replica = |text: &str| {
        let (id, epoch) = text.split_once('@').unwrap_or((text, ""));
        let broker_id = number(id);
        let current = self::epoch(broker_id, image);
        let broker_epoch = if epoch.is_empty() { current } else { number(epoch) };
        InSyncReplica { broker_id, broker_epoch }
    };
    let mut change = IsrChange {
        topic_id: topic_id(name, image),
        partition_id: number(partition_id),
        leader_epoch: partition.map_or(LeaderEpoch(0), |partition| partition.leader_epoch),
        partition_epoch: partition.map_or(0, |partition| partition.partition_epoch),
        isr: words[1].split(',').map(replica).collect(),
        flushed: words.contains(&"flushed"),
        resign: words.contains(&"resign"),
        is_repeated: words.contains(&"repeated"),
        incomplete: Vec::new(),
        slow_replica: None,
    };
    for word in
        words[2..].iter().filter(|word| !["stale", "flushed", "resign", "repeated"].contains(word))
    {
        match word.split_once('=').unwrap() {
            ("incomplete", ids) => change.incomplete = ids.split(',').map(number).collect(),
            ("slow", id) => change.slow_replica = Some(number(id)),
            ("leader-epoch", by) => change.leader_epoch.0 += number::<i32>(by),
            ("partition-epoch", by) => change.partition_epoch += number::<i32>(by),
            (other, _) => panic!("unknown {other}"),
        }
    }
    change
}

/// `create [validate-only | automatic] NAME [partitions=N] [rf=N] [assign=0:1,2;1:2,1] [key=value]... [| NAME ...]`
fn create(words: &[&str]) -> CreateTopics {
    let validate_only = words.first() == Some(&"validate-only");
    let is_factor_automatic = words.first() == Some(&"automatic");
    let words = if validate_only || is_factor_automatic { &words[1..] } else { words };
    CreateTopics {
        topics: words.split(|word| *word == "|").map(new_topic).collect(),
        validate_only,
        default_num_partitions: 2,
        default_replication_factor: 1,
        is_factor_automatic,
    }
}

fn new_topic(words: &[&str]) -> NewTopic {
    let mut topic = NewTopic {
        name: words[0].replace("(empty)", "").into(),
        num_partitions: -1,
        replication_factor: -1,
        ..NewTopic::default()
    };
    for word in &words[1..] {
        match word.split_once('=') {
            Some(("partitions", count)) => topic.num_partitions = number(count),
            Some(("rf", factor)) => topic.replication_factor = number(factor),
            Some(("assign", assignments)) => {
                topic.assignments = assignments
                    .split(';')
                    .map(|assignment| {
                        let (partition, brokers) = assignment.split_once(':').unwrap();
                        (number(partition), ids(brokers))
                    })
                    .collect();
            }
            _ => topic.configs.push(config_entry(word)),
        }
    }
    topic
}

fn ids(text: &str) -> Vec<BrokerId> {
    text.split(',').filter(|id| !id.is_empty()).map(number).collect()
}

/// `NAME`, `#NAME` for its ID, `#?` for an unknown ID, `-` for neither, or `NAME#` for both.
fn topic_ref(word: &str, image: &MetadataImage) -> TopicRef {
    match (word, word.strip_prefix('#'), word.strip_suffix('#')) {
        ("-", ..) => TopicRef::default(),
        (_, Some("?"), _) => TopicRef { name: None, id: directory(200) },
        (_, Some(name), _) => TopicRef { name: None, id: topic_id(name, image) },
        (_, _, Some(name)) => TopicRef { name: Some(name.into()), id: topic_id(name, image) },
        (name, ..) => TopicRef { name: Some(name.into()), id: Uuid::ZERO },
    }
}

fn topic_id(name: &str, image: &MetadataImage) -> Uuid {
    image.topics.by_name(name).map_or(directory(200), |topic| topic.id)
}

/// `NAME COUNT [1,2;2,1]`
fn new_partitions(words: &[&str]) -> NewPartitions {
    NewPartitions {
        name: words[0].into(),
        count: number(words[1]),
        assignments: words.get(2).map(|text| text.split(';').map(ids).collect()),
    }
}

/// `KIND:NAME`
fn resource(word: &str) -> ConfigResource {
    let (kind, name) = word.split_once(':').unwrap();
    let kind = match kind {
        "topic" => ConfigResourceType::Topic,
        "broker" => ConfigResourceType::Broker,
        "group" => ConfigResourceType::Group,
        "client-metrics" => ConfigResourceType::ClientMetrics,
        other => panic!("unknown resource {other}"),
    };
    ConfigResource::new(kind, name)
}

/// `RESOURCE key=value key+=value key-=value -key`
fn incremental(words: &[&str]) -> ConfigChange {
    let operations = words[1..].iter().map(|word| {
        if let Some(name) = word.strip_prefix('-') {
            return (name.into(), ConfigOperation::Delete);
        }
        let (name, value) = config_entry(word);
        match (name.strip_suffix('+'), name.strip_suffix('-')) {
            (Some(name), _) => (name.into(), ConfigOperation::Append(value)),
            (_, Some(name)) => (name.into(), ConfigOperation::Subtract(value)),
            (None, None) => (name, ConfigOperation::Set(value)),
        }
    });
    let operations = ConfigOperations::Incremental(operations.collect());
    ConfigChange { resource: resource(words[0]), operations }
}

/// `key=value`, or `key` without a value.
fn config_entry(word: &str) -> (std::sync::Arc<str>, Option<std::sync::Arc<str>>) {
    match word.split_once('=') {
        Some((name, value)) => {
            (name.into(), Some(value.replace("(long)", &"x".repeat(32768)).into()))
        }
        None => (word.into(), None),
    }
}
