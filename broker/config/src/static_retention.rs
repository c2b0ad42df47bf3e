//! Keeps the static retention of one broker from deleting records in the whole cluster.
//!
//! Followers adopt the log start offset of their leader, so a typo in one `server.properties` would be enough. A broker
//! therefore keeps records at least as long as half of the brokers would. Dynamic configs apply as they are.

use controller::MetadataImage;
use node_common::sort::OrderBy as _;

use super::settings::{Layers, Origin};
use super::table::{self, Scope};
use super::value::Value;
use super::{BrokerConfig, log_config};

/// The topic configs that delete records, with the dynamic broker configs that set their defaults.
const KEYS: [(&str, &str); 2] =
    [("retention.ms", "log.retention.ms"), ("retention.bytes", "log.retention.bytes")];

impl BrokerConfig {
    /// Returns the defaults of `retention.ms` and `retention.bytes` without the dynamic configs. -1 is unlimited.
    pub fn static_retention(&self) -> impl Iterator<Item = (&'static str, i64)> + use<> {
        let static_configs = self.layers.static_configs.clone();
        let layers = Layers { static_configs, ..Layers::default() };
        KEYS.into_iter().filter_map(move |(key, _)| {
            match log_config::default_value(&layers, table::find(Scope::Topic, key)?)? {
                Value::Number(limit) => Some((key, limit.max(-1))),
                _ => None,
            }
        })
    }

    /// Returns the topic configs whose static default on this broker is too low, each with the value that replaces it.
    pub fn raised_retention(&self, image: &MetadataImage) -> Vec<(&'static str, String)> {
        let is_dynamic = |key: &str| {
            let setting = KEYS.iter().find(|it| it.0 == key).and_then(|it| self.layers.get(it.1));
            setting.is_some_and(|setting| setting.origin == Origin::Dynamic)
        };
        let raise = |(key, own): (&'static str, i64)| {
            let others = image.brokers.iter().filter(|broker| broker.id != self.node_id);
            let others =
                others.filter_map(|it| Some((*it.settings.retention.get(key)?, it.fenced)));
            Some((key, raised(own, voting(others.collect()))?.to_string()))
        };
        self.static_retention().filter(|(key, _)| !is_dynamic(key)).filter_map(raise).collect()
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
    use super::*;

    #[test]
    fn fenced_brokers_count_only_if_no_other_one_runs() {
        assert_eq!(voting(vec![(7, true), (8, false)]), [8]);
        assert_eq!(voting(vec![(7, true), (8, true)]), [7, 8]);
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
