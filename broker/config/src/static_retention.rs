//! Keeps the defaults of one broker from deleting records in the whole cluster.
//!
//! Followers adopt the log start offset of their leader, and copy its compacted log, so a typo in one `server.properties`
//! would be enough. A broker therefore keeps records at least as long as half of the brokers would. It never deletes more than
//! its own defaults say, because the majority may be new brokers with the wrong file. Topic configs apply as they are.

use controller::MetadataImage;
use controller::image::configs::ConfigResource;
use node_common::sort::OrderBy as _;
use storage_types::LogConfig;

use super::settings::Layers;
use super::table::{self, Scope};
use super::{BrokerConfig, log_config};

const POLICY: &str = "cleanup.policy";
const DELETE: &str = "cleanup.policy.delete";
const COMPACT: &str = "cleanup.policy.compact";

/// The name of a limit in the registration of a broker, and its value in a config. As an unsigned number, a higher value
/// keeps more.
type Limit = (&'static str, fn(&LogConfig) -> i64);

/// The limits that delete records. Each is a topic config, or a cleanup policy that is 0 if it is on and 1 if it is off.
const LIMITS: [Limit; 9] = [
    ("retention.ms", |log| log.retention_ms.max(-1)),
    ("retention.bytes", |log| log.retention_bytes.max(-1)),
    ("local.retention.ms", |log| log.local_retention_ms),
    ("local.retention.bytes", |log| log.local_retention_bytes),
    ("delete.retention.ms", |log| log.delete_retention_ms),
    ("min.compaction.lag.ms", |log| log.min_compaction_lag_ms),
    ("max.compaction.lag.ms", |log| log.max_compaction_lag_ms),
    (DELETE, |log| i64::from(!log.cleanup_policy.delete)),
    (COMPACT, |log| i64::from(!log.cleanup_policy.compact)),
];

fn topic_key(limit: &'static str) -> &'static str {
    if limit.starts_with(POLICY) { POLICY } else { limit }
}

impl BrokerConfig {
    /// Returns the limits that this broker registers, which are its defaults without the dynamic configs.
    pub fn static_retention(&self) -> impl Iterator<Item = (&'static str, i64)> + use<> {
        let static_configs = self.layers.static_configs.clone();
        let log = log_config::defaults(&Layers { static_configs, ..Layers::default() });
        LIMITS.into_iter().map(move |(name, value_in)| (name, value_in(&log)))
    }

    /// Returns the topic configs whose default on this broker deletes too much, each with the value that replaces it.
    pub fn raised_retention(&self, image: &MetadataImage) -> Vec<(&'static str, String)> {
        let mut replaced = Vec::new();
        let mut policy = self.log.cleanup_policy;
        for limit @ (name, value_in) in LIMITS {
            match (name, raised(value_in(&self.log), voting(self.other_limits(image, limit)))) {
                (_, None) => {}
                (DELETE, _) => policy.delete = false,
                (COMPACT, _) => policy.compact = false,
                (_, Some(value)) => replaced.push((name, value.to_string())),
            }
        }
        if policy != self.log.cleanup_policy {
            let words = [(policy.compact, "compact"), (policy.delete, "delete")];
            replaced.push((POLICY, words.iter().filter(|it| it.0).map(|it| it.1).collect()));
        }
        replaced
    }

    /// Returns each other broker's limit, including its dynamic configs, and whether the broker is fenced. A broker that has
    /// not registered a limit has no vote.
    fn other_limits(&self, image: &MetadataImage, (name, value_in): Limit) -> Vec<(i64, bool)> {
        let key = topic_key(name);
        let dynamic = |resource: ConfigResource| {
            let broker_key = table::find(Scope::Topic, key)?.broker_defaults.first()?;
            let text = image.configs.value(&resource, broker_key)?;
            Some(value_in(&self.log_config([(key, &**text)])))
        };
        let cluster_wide = dynamic(ConfigResource::default_broker());
        let others = image.brokers.iter().filter(|broker| broker.id != self.node_id);
        let limits = others.filter_map(|broker| {
            let limit = dynamic(ConfigResource::broker(broker.id)).or(cluster_wide);
            Some((limit.or(broker.settings.retention.get(name).copied())?, broker.fenced))
        });
        limits.collect()
    }
}

/// Returns the limits that count, given each other broker's limit and whether it is fenced. Replaced brokers must not outvote
/// the running ones, but a broker that runs alone must not decide.
fn voting(others: Vec<(i64, bool)>) -> Vec<i64> {
    let is_alone = others.iter().all(|(_, is_fenced)| *is_fenced);
    others.into_iter().filter(|(_, is_fenced)| is_alone || !is_fenced).map(|it| it.0).collect()
}

/// Returns the upper median of all limits if it is higher than `own`.
fn raised(own: i64, mut limits: Vec<i64>) -> Option<i64> {
    limits.push(own);
    // As an unsigned number, -1 is the highest limit.
    limits.order_by_key(|limit| limit.cast_unsigned());
    let median = *limits.get(limits.len() / 2)?;
    (median.cast_unsigned() > own.cast_unsigned()).then_some(median)
}

#[cfg(test)]
mod tests {
    use controller::image::brokers::BrokerRegistration;
    use controller::{LogPosition, MetadataRecord};
    use protocol_codec::BrokerId;

    use super::*;
    use crate::Sources;

    #[test]
    fn fenced_brokers_count_only_if_no_other_one_runs() {
        assert_eq!(voting(vec![(7, true), (8, false)]), [8]);
        assert_eq!(voting(vec![(7, true), (8, true)]), [7, 8]);
    }

    fn config(overrides: &[&str]) -> BrokerConfig {
        let overrides = overrides.iter().map(|it| (*it).to_owned()).collect();
        BrokerConfig::load(&Sources { overrides, ..Sources::default() }).unwrap().config
    }

    /// Returns the defaults that apply on `own`, if the only other broker has registered `limits`.
    fn applied(own: &BrokerConfig, limits: impl Iterator<Item = (&'static str, i64)>) -> LogConfig {
        let mut other = BrokerRegistration { id: BrokerId(77), ..BrokerRegistration::default() };
        other.settings.retention = limits.map(|(name, limit)| (name.into(), limit)).collect();
        let records = [MetadataRecord::RegisterBroker(other)];
        let position = LogPosition { index: 1, ..LogPosition::default() };
        let image = controller::apply(&MetadataImage::default(), position, &records).unwrap();
        own.replica_log_config(&image, "t")
    }

    #[test]
    fn each_limit_is_raised_unless_the_other_release_does_not_register_it() {
        for (lower, higher) in [
            ("log.retention.hours=1", "log.retention.hours=-1"),
            ("log.retention.bytes=1", "log.retention.bytes=2"),
            ("log.local.retention.ms=1", "log.local.retention.ms=-2"),
            ("log.local.retention.bytes=1", "log.local.retention.bytes=-2"),
            ("log.cleaner.delete.retention.ms=1", "log.cleaner.delete.retention.ms=2"),
            ("log.cleaner.min.compaction.lag.ms=1", "log.cleaner.min.compaction.lag.ms=2"),
            ("log.cleaner.max.compaction.lag.ms=1", "log.cleaner.max.compaction.lag.ms=2"),
            ("log.cleanup.policy=compact,delete", "log.cleanup.policy=compact"),
            ("log.cleanup.policy=compact,delete", "log.cleanup.policy=delete"),
        ] {
            let [lower, higher] = [lower, higher].map(|setting| config(&[setting]));
            assert_eq!(applied(&lower, higher.static_retention()), higher.log);
            assert_eq!(applied(&higher, lower.static_retention()), higher.log);
            assert_eq!(applied(&lower, std::iter::empty()), lower.log);
        }
    }

    #[test]
    fn only_a_majority_lowers_the_limit() {
        assert_eq!(raised(1, vec![]), None);
        assert_eq!(raised(1, vec![7]), Some(7));
        assert_eq!(raised(1, vec![7, -1]), Some(7));
        assert_eq!(raised(1, vec![-1, -1]), Some(-1));
        assert_eq!(raised(1, vec![1, 7]), None);
        assert_eq!(raised(9, vec![1, 1]), None);
    }
}
