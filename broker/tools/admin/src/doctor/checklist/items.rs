//! The items of the production checklist that a client can check. Each is a pure function of [`ClusterFacts`].

use controller::image::configs::{DEFAULT_DELETION_PROTECTION, DELETION_PROTECTION, DURABILITY};
use node_common::internal_topics::replication_warnings;

use super::configs::{
    CLEANUP_POLICY, COPY_DISABLE, DEFAULT_REPLICAS, DELETE_ENABLE, INTERNAL_MIN_ISR,
    INTERNAL_REPLICAS, MIN_ISR, REMOTE_STORAGE, RETENTION, TopicConfigs, UNCLEAN,
};
use super::facts::{ClusterFacts, listed, value};
use super::{IN_SYNC_MIN, Item, Outcome, REPLICAS_MIN};
use crate::configs::ConfigValueSource;
use crate::doctor::finding::Check;
use crate::status::PartitionView;

/// Kafka's default `retention.ms`, seven days.
const DEFAULT_RETENTION_MS: &str = "604800000";

/// The items of a cluster, in the order of `docs/operate/production.md`.
#[rustfmt::skip]
pub const CLUSTER_ITEMS: [Item<ClusterFacts>; 13] = [
    Item::new("nodes", nodes, "the cluster has at least 3 controllers and 3 brokers"),
    Item::new("replication", replication, "topics and broker defaults have at least 3 replicas, and require 2 in sync"),
    Item::new("internal-topics", internal, "internal topics have at least 3 replicas, and require 2 in sync"),
    Item::new("unclean-election", unclean_election, "no topic or broker enables unclean leader elections"),
    Item::new("durability", durability, "all topics and brokers have barnabas.durability=fsync"),
    Item::new("racks", racks, "all brokers have a rack, and the replicas of each partition are in several racks"),
    Item::new("retention", retention, "no topic relies on the default retention"),
    Item::new("deletion-protection", deletion_protection, "topics are protected from deletion"),
    Item::new("backups", backups, "all topics use tiered storage, and the brokers can write to the bucket"),
    Item::new("addresses", addresses, "this machine reaches each broker at its advertised address"),
    Item::new("disks", disks, "all log directories are online and at least 5% free"),
    Item::new("limits", limits, "no broker is near a limit, such as that of open files"),
    Item::new("clocks", clocks, "this machine's clock agrees with the active controller's, and the brokers trust theirs"),
];

fn nodes(facts: &ClusterFacts) -> Vec<Outcome> {
    let view = &facts.view;
    let counts = [("controllers", view.quorum.voters.len()), ("brokers", view.brokers.len())];
    let too_few = counts.into_iter().filter(|(_, count)| *count < REPLICAS_MIN);
    let problem = |(role, count)| {
        Outcome::problem(format!(
            "the number of {role} is {count} instead of at least {REPLICAS_MIN}, so one failure can stop the \
             cluster; see \"Adding nodes\" in docs/operate/cluster.md"
        ))
    };
    too_few.map(problem).collect()
}

fn replication(facts: &ClusterFacts) -> Vec<Outcome> {
    let mut outcomes = facts.gaps();
    outcomes.extend(facts.below(DEFAULT_REPLICAS, REPLICAS_MIN));
    outcomes.extend(facts.below(MIN_ISR, IN_SYNC_MIN));
    let is_unreplicated = |partition: &PartitionView| {
        !partition.is_internal && partition.replicas.len() < REPLICAS_MIN
    };
    outcomes.extend(facts.topics_of(&is_unreplicated).map(|topics| {
        Outcome::problem(format!(
            "topic {topics} has fewer than {REPLICAS_MIN} replicas; run barnabas cluster reassign TOPIC \
             --replicas {REPLICAS_MIN}"
        ))
    }));
    outcomes.extend(facts.low_min_isr(false));
    let has_no_spare = |partition: &PartitionView| {
        (REPLICAS_MIN..=partition.min_insync_replicas).contains(&partition.replicas.len())
    };
    outcomes.extend(facts.topics_of(&has_no_spare).map(|topics| {
        Outcome::advice(format!(
            "topic {topics} needs all of its replicas in sync, so it rejects acks=all writes while a broker \
             restarts; lower its {MIN_ISR}"
        ))
    }));
    outcomes
}

fn internal(facts: &ClusterFacts) -> Vec<Outcome> {
    let mut outcomes = facts.gaps();
    if facts.view.brokers.len() < REPLICAS_MIN {
        outcomes.push(Outcome::problem(format!(
            "internal topics cannot have {REPLICAS_MIN} replicas with fewer brokers; add brokers"
        )));
    }
    outcomes.extend(INTERNAL_REPLICAS.iter().filter_map(|key| facts.below(key, REPLICAS_MIN)));
    outcomes.extend(INTERNAL_MIN_ISR.iter().filter_map(|key| facts.below(key, IN_SYNC_MIN)));
    let warnings = replication_warnings(REPLICAS_MIN, |topic| facts.view.replication_factor(topic));
    outcomes.extend(warnings.into_iter().map(Outcome::problem));
    outcomes.extend(facts.low_min_isr(true));
    outcomes
}

fn unclean_election(facts: &ClusterFacts) -> Vec<Outcome> {
    let mut outcomes = facts.gaps();
    outcomes.extend(facts.forbidden(UNCLEAN, "true", "false", "a failover"));
    outcomes
}

fn durability(facts: &ClusterFacts) -> Vec<Outcome> {
    let mut outcomes = facts.gaps();
    outcomes.extend(facts.forbidden(DURABILITY, "kafka", "fsync", "one power failure"));
    let is_weaker = |value: Option<&str>| value == Some("fsync-if-alone");
    let brokers = facts.brokers(DURABILITY, &is_weaker).map(|ids| format!("broker {ids}"));
    let topics = facts.topics(&|_, configs| is_weaker(value(configs, DURABILITY)));
    outcomes.extend(brokers.or(topics.map(|names| format!("topic {names}"))).map(|subject| {
        Outcome::advice(format!(
            "{DURABILITY} is fsync-if-alone for {subject}, which tolerates a power failure of one machine; \
             set it to fsync if several can lose power together"
        ))
    }));
    outcomes
}

fn racks(facts: &ClusterFacts) -> Vec<Outcome> {
    let view = &facts.view;
    if view.brokers.iter().all(|broker| broker.rack.is_none()) {
        return vec![Outcome::advice(
            "no broker has a rack, so all replicas of a partition can be in one zone; set broker.rack",
        )];
    }
    if let Some(advice) = view.missing_racks() {
        return vec![Outcome::advice(advice)];
    }
    let rack = |id: &i32| view.broker(*id).map(|broker| &broker.rack);
    let is_one_rack = |ids: &[i32]| ids.iter().all(|id| rack(id) == ids.first().and_then(rack));
    if is_one_rack(&Vec::from_iter(view.brokers.iter().map(|broker| broker.id))) {
        return vec![Outcome::advice(
            "all brokers have the same broker.rack, so the failure of that zone stops the cluster; \
             run brokers in several zones",
        )];
    }
    let mut outcomes = facts.topic_gaps();
    outcomes.extend(facts.topics_of(&|partition| is_one_rack(&partition.replicas)).map(|topics| {
        Outcome::advice(format!(
            "topic {topics} has a partition whose replicas are all in one rack; move or add a replica with \
             barnabas cluster reassign"
        ))
    }));
    outcomes
}

fn retention(facts: &ClusterFacts) -> Vec<Outcome> {
    let has_default = |configs: &TopicConfigs| {
        // The source is also `Default` if the value comes from a synonym such as `log.retention.hours`.
        value(configs, RETENTION) == Some(DEFAULT_RETENTION_MS)
            && configs.get(RETENTION).is_some_and(|it| it.source == ConfigValueSource::Default)
            && value(configs, CLEANUP_POLICY).is_some_and(|policy| policy.contains("delete"))
    };
    let mut outcomes = facts.topic_gaps();
    outcomes.extend(facts.user_topics(&has_default).map(|topics| {
        Outcome::advice(format!(
            "topic {topics} deletes records after the default of seven days; choose a period with barnabas \
             config set --topic TOPIC {RETENTION}=DURATION"
        ))
    }));
    outcomes
}

fn deletion_protection(facts: &ClusterFacts) -> Vec<Outcome> {
    let mut outcomes = facts.gaps();
    if facts.brokers(DELETE_ENABLE, &|value| value != Some("false")).is_none() {
        return outcomes;
    }
    let topics = facts.user_topics(&|configs| value(configs, DELETION_PROTECTION) != Some("true"));
    if facts.brokers(DEFAULT_DELETION_PROTECTION, &|value| value != Some("true")).is_some() {
        outcomes.push(Outcome::advice(format!(
            "topics are not protected from deletion by default; run barnabas config set --all-brokers \
             {DEFAULT_DELETION_PROTECTION}=true"
        )));
    } else if let Some(topics) = topics {
        outcomes.push(Outcome::advice(format!(
            "topic {topics} is not protected from deletion; run barnabas config set --topic TOPIC \
             {DELETION_PROTECTION}=true"
        )));
    }
    outcomes
}

fn backups(facts: &ClusterFacts) -> Vec<Outcome> {
    let is_uploaded = |configs: &TopicConfigs| {
        value(configs, REMOTE_STORAGE) == Some("true")
            && value(configs, COPY_DISABLE) != Some("true")
    };
    let mut outcomes = facts.topic_gaps();
    let subject = match facts.user_topics(&|configs| !is_uploaded(configs)) {
        Some(topics) => Some(format!("tiered storage does not upload topic {topics}")),
        None if outcomes.is_empty() && facts.user_topics(&is_uploaded).is_none() => {
            Some("no topic uses tiered storage".to_owned())
        }
        None => None,
    };
    outcomes.extend(subject.map(|subject| {
        Outcome::advice(format!(
            "{subject}, and doctor cannot see other backups; see docs/operate/backups.md"
        ))
    }));
    outcomes.extend(facts.reported(Check::Tier));
    outcomes
}

fn addresses(facts: &ClusterFacts) -> Vec<Outcome> {
    const LOOPBACK: [&str; 3] = ["localhost:", "127.", "[::1]:"];
    let mut outcomes = facts.reported(Check::Addresses);
    let brokers = facts.view.brokers.iter();
    let local = brokers.filter(|it| LOOPBACK.iter().any(|host| it.address.starts_with(host)));
    outcomes.extend(listed(local.map(|broker| broker.id.to_string()).collect()).map(|ids| {
        Outcome::advice(format!(
            "broker {ids} advertises a loopback address on this listener, so clients on other machines \
             cannot use it; set advertised.listeners"
        ))
    }));
    outcomes
}

fn disks(facts: &ClusterFacts) -> Vec<Outcome> {
    facts.reported(Check::Disks)
}

fn limits(facts: &ClusterFacts) -> Vec<Outcome> {
    facts.reported(Check::Limits)
}

fn clocks(facts: &ClusterFacts) -> Vec<Outcome> {
    let mut outcomes = facts.reported(Check::Clocks);
    if facts.view.ahead_ms.is_none() {
        outcomes.push(Outcome::not_checked("no active controller has reported its time"));
    }
    outcomes
}
