//! The broker configs that clients can observe, and the differences in them that make clients fail.

use std::collections::{BTreeMap, BTreeSet};

use broker_client::json_api::mirror::check::FindingKind::Config;
use broker_config::table::{self, Scope, Support, UpdateMode};
use controller::image::features::{GROUP_VERSION, SHARE_VERSION, STREAMS_VERSION};
use node_common::shell;

use self::Rule::{AtLeast, AtMost, Enabled, Includes, Offers, Same};
use super::findings::Findings;
use crate::configs::{TIMESTAMP_LIMITS, timestamp_limit};

/// The values of one broker's observable configs, by name.
pub(crate) type Defaults = BTreeMap<String, String>;

/// How this cluster's value must relate to the source's. Breaking any rule but `Offers` and `Same` blocks the migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    AtLeast,
    AtMost,
    /// It is true here if it is true there.
    Enabled,
    /// The list has all elements of the source's.
    Includes,
    /// Like `Includes`, for a list whose elements only the source's own brokers may be using.
    Offers,
    Same,
}

/// A broker config, its rule, and the effect of breaking the rule.
type Row = (&'static str, Rule, &'static str);

const NEW_TOPICS: &str = "topics that are created here would differ";
const CHANGED: &str = "clients may behave differently";
const FULL: &str = "large groups would reject members";
const REFUSED: &str = "connections could be refused";
const NO_ASSIGNOR: &str = "members that name another assignor would be rejected";

/// The configs that every Kafka since 2.8 has. A source that does not report one hides it.
const COMMON: &[Row] = &[
    ("auto.create.topics.enable", Enabled, "clients could not use topics that do not exist yet"),
    ("compression.type", Same, "records would be stored with another compression"),
    ("connections.max.idle.ms", Same, CHANGED),
    ("connections.max.reauth.ms", Same, CHANGED),
    ("default.replication.factor", Same, NEW_TOPICS),
    ("delegation.token.expiry.time.ms", Same, CHANGED),
    ("delegation.token.max.lifetime.ms", Same, CHANGED),
    ("delete.topic.enable", Enabled, "clients could not delete topics"),
    ("fetch.max.bytes", Same, CHANGED),
    ("group.initial.rebalance.delay.ms", Same, CHANGED),
    ("group.max.session.timeout.ms", AtLeast, "consumers with a longer timeout could not join"),
    ("group.max.size", AtLeast, FULL),
    ("group.min.session.timeout.ms", AtMost, "consumers with a shorter timeout could not join"),
    ("log.cleaner.delete.retention.ms", Same, NEW_TOPICS),
    ("log.cleaner.max.compaction.lag.ms", Same, NEW_TOPICS),
    ("log.cleaner.min.compaction.lag.ms", Same, NEW_TOPICS),
    ("log.cleanup.policy", Same, NEW_TOPICS),
    ("log.message.timestamp.after.max.ms", Same, NEW_TOPICS),
    ("log.message.timestamp.before.max.ms", Same, NEW_TOPICS),
    ("log.message.timestamp.type", Same, NEW_TOPICS),
    ("log.retention.bytes", Same, NEW_TOPICS),
    (RETENTION, Same, NEW_TOPICS),
    ("max.connection.creation.rate", Same, CHANGED),
    ("max.connections", AtLeast, REFUSED),
    ("max.connections.per.ip", AtLeast, REFUSED),
    ("max.connections.per.ip.overrides", Same, REFUSED),
    ("message.max.bytes", Same, NEW_TOPICS),
    ("min.insync.replicas", Same, NEW_TOPICS),
    ("num.partitions", Same, NEW_TOPICS),
    ("offset.metadata.max.bytes", AtLeast, "commits with more metadata would fail"),
    ("offsets.retention.minutes", AtLeast, "idle groups would lose their offsets earlier"),
    ("socket.request.max.bytes", AtLeast, "larger requests would fail"),
    ("transaction.max.timeout.ms", AtLeast, "producers with a longer timeout could not start"),
    ("transactional.id.expiration.ms", AtLeast, "idle transactional producers would fail earlier"),
    ("unclean.leader.election.enable", Same, "an outage would have another outcome"),
];

/// The configs that a source may lack. All other configs of an enabled group protocol must be the same.
const NEWER: &[Row] = &[
    ("barnabas.durability", Same, "a power failure would have another outcome"),
    (
        "errors.deadletterqueue.auto.create.topics.enable",
        Enabled,
        "dead letters could lack a topic",
    ),
    ("errors.deadletterqueue.topic.name.prefix", Same, CHANGED),
    ("group.consumer.assignors", Includes, NO_ASSIGNOR),
    ("group.consumer.max.size", AtLeast, FULL),
    ("group.coordinator.rebalance.protocols", Includes, "groups of other protocols could not join"),
    ("group.share.max.size", AtLeast, FULL),
    ("group.streams.max.size", AtLeast, FULL),
    ("max.decompressed.message.bytes", Same, NEW_TOPICS),
    ("max.request.partition.size.limit", Same, CHANGED),
    ("producer.id.expiration.ms", AtLeast, "idle producers would lose their deduplication earlier"),
    (MECHANISMS, Offers, "clients with other mechanisms could not authenticate"),
    ("sasl.server.max.receive.size", AtLeast, "clients with larger tokens could not authenticate"),
    ("telemetry.max.bytes", Same, CHANGED),
    ("transaction.partition.verification.enable", Same, CHANGED),
    ("transaction.two.phase.commit.enable", Enabled, "producers that use it could not start"),
];

const RETENTION: &str = "log.retention.ms";

/// Its default does not show that any listener uses SASL.
pub(super) const MECHANISMS: &str = "sasl.enabled.mechanisms";

/// The feature of each group protocol, and the prefix of its broker configs.
pub(super) const PROTOCOLS: [(&str, &str); 3] = [
    (GROUP_VERSION, "group.consumer."),
    (SHARE_VERSION, "group.share."),
    (STREAMS_VERSION, "group.streams."),
];

fn protocol_of(name: &str) -> Option<&'static str> {
    PROTOCOLS.into_iter().map(|(_, prefix)| prefix).find(|prefix| name.starts_with(prefix))
}

fn row(name: &str) -> Option<(Rule, &'static str)> {
    let listed = COMMON.iter().chain(NEWER).find(|row| row.0 == name).map(|row| (row.1, row.2));
    let key = table::find(Scope::Broker, name).filter(|key| key.support == Support::Implemented);
    listed.or_else(|| key.and(protocol_of(name)).map(|_| (Same, CHANGED)))
}

/// Keeps the observable configs of a broker, after resolving the synonyms and the keys of older versions.
pub(super) fn select(mut all: Defaults) -> Defaults {
    let units =
        [(RETENTION, 1), ("log.retention.minutes", 60_000), ("log.retention.hours", 3_600_000)];
    let retention_ms = units.into_iter().find_map(|(name, unit_ms)| {
        Some(all.get(name)?.parse::<i64>().ok()?.saturating_mul(unit_ms).max(-1))
    });
    all.extend(retention_ms.map(|ms| (RETENTION.to_owned(), ms.to_string())));
    for name in TIMESTAMP_LIMITS {
        let limit = timestamp_limit(name, &|name| all.get(&format!("log.{name}")).cloned());
        all.extend(limit.map(|limit| (format!("log.{name}"), limit)));
    }
    let of_listeners = all.iter().filter(|(name, _)| name.ends_with(MECHANISMS));
    let mechanisms: BTreeSet<&str> = of_listeners.flat_map(|(_, list)| list.split(',')).collect();
    let mechanisms = Vec::from_iter(mechanisms).join(",");
    all.extend((!mechanisms.is_empty()).then(|| (MECHANISMS.to_owned(), mechanisms)));
    all.retain(|name, _| row(name).is_some());
    all
}

impl Rule {
    fn holds(self, theirs: &str, ours: &str) -> bool {
        let numbers = theirs.parse::<i64>().ok().zip(ours.parse::<i64>().ok());
        let includes = |all: &str, some: &str| {
            some.split(',')
                .all(|it| all.split(',').any(|one| one.trim().eq_ignore_ascii_case(it.trim())))
        };
        match self {
            AtLeast => numbers.is_some_and(|(theirs, ours)| ours >= theirs),
            AtMost => numbers.is_some_and(|(theirs, ours)| ours <= theirs),
            Enabled => theirs == "false" || ours == "true",
            Includes | Offers => includes(ours, theirs),
            Same => includes(ours, theirs) && includes(theirs, ours),
        }
    }
}

/// Reports the differences. `protocols` has the config prefixes of the group protocols that the source has enabled.
pub(super) fn compare(
    theirs: &Defaults,
    ours: &Defaults,
    protocols: &[&str],
    findings: &mut Findings,
) {
    for (name, ..) in COMMON.iter().filter(|row| !theirs.contains_key(row.0)) {
        let advice = "the source does not report some broker configs; ask its operator for their \
                      values, and compare them with barnabas config get";
        findings.unknown(Config, advice, name);
    }
    for (name, theirs) in theirs {
        let ours = ours.get(name).map_or("unset", String::as_str);
        if let Some((rule, effect)) = row(name)
            && protocol_of(name).is_none_or(|prefix| protocols.contains(&prefix))
            && !rule.holds(theirs, ours)
        {
            let fix = fix(name, theirs);
            let text =
                format!("{name} is {theirs} on the source but {ours} here, so {effect}; {fix}");
            if matches!(rule, Offers | Same) {
                findings.warning(Config, &text, "");
            } else {
                findings.blocker(Config, &text, "");
            }
        }
    }
}

fn fix(name: &str, value: &str) -> String {
    let setting = format!("{name}={value}");
    let key = table::find(Scope::Broker, name).filter(|key| key.support == Support::Implemented);
    match key.map(|key| key.update) {
        None => "Barnabas does not support it, so keep these clients on the source".to_owned(),
        Some(UpdateMode::ClusterWide) => {
            format!(
                "to match it, run barnabas config set --all-brokers {}",
                shell::operand(&setting)
            )
        }
        Some(_) => format!("to match it, set {setting} on the brokers here and restart them"),
    }
}

#[cfg(test)]
mod tests {
    use broker_client::json_api::mirror::check::Severity;
    use broker_config::{BrokerConfig, describe};

    use super::*;

    /// Compares this cluster's defaults with a source that has them too, apart from `changes`. `None` removes a config.
    fn severities(changes: &[(&str, Option<&str>)], protocols: &[&str]) -> Vec<Severity> {
        let config = BrokerConfig::load(&broker_config::Sources::default()).unwrap().config;
        let entries = describe::broker(&config).into_iter();
        let ours: Defaults = entries.filter_map(|it| Some((it.name, it.value?))).collect();
        let mut theirs = ours.clone();
        for (name, value) in changes {
            theirs.remove(*name);
            theirs.extend(value.map(|value| ((*name).to_owned(), value.to_owned())));
        }
        let mut findings = Findings::default();
        compare(&select(theirs), &select(ours), protocols, &mut findings);
        findings.finish().into_iter().map(|finding| finding.severity).collect()
    }

    #[test]
    fn every_row_names_a_broker_config() {
        for (name, ..) in COMMON.iter().chain(NEWER) {
            assert!(table::find(Scope::Broker, name).is_some(), "{name}");
        }
    }

    #[test]
    fn only_a_stricter_limit_blocks_and_a_hidden_one_is_unknown() {
        for (name, value, expected) in [
            ("transaction.max.timeout.ms", Some("900001"), Some(Severity::Blocker)),
            ("transaction.max.timeout.ms", Some("1"), None),
            ("transaction.max.timeout.ms", None, Some(Severity::Unknown)),
            ("group.min.session.timeout.ms", Some("1"), Some(Severity::Blocker)),
            ("group.coordinator.rebalance.protocols", Some("CLASSIC"), None),
            ("producer.id.expiration.ms", None, None),
            ("log.retention.hours", Some("1"), Some(Severity::Warning)),
            ("log.retention.minutes", Some("10080"), None),
            ("group.share.record.lock.duration.ms", Some("20000"), Some(Severity::Warning)),
            ("group.consumer.assignors", Some("org.example.Assignor"), None),
        ] {
            let found = severities(&[(name, value)], &["group.share."]);
            assert_eq!(found, Vec::from_iter(expected), "{name}={value:?}");
        }
    }

    #[test]
    fn the_single_timestamp_limit_of_an_old_source_applies_in_both_directions() {
        let changes = [
            ("log.message.timestamp.after.max.ms", None),
            ("log.message.timestamp.before.max.ms", None),
            ("log.message.timestamp.difference.max.ms", Some("5")),
        ];
        assert_eq!(severities(&changes, &[]), [Severity::Warning; 2]);
    }
}
