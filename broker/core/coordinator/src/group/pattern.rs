//! Resolves regex subscriptions to topic names, in time linear in the total length of the names.
//!
//! As in Kafka, the whole name must match and internal topics are included. The caller removes the topics that the
//! member may not describe.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use node_common::pattern::Pattern;
use protocol_codec::StrBytes;

/// Returns the topics that each expression matches. An invalid expression matches none: heartbeats reject it, but a log
/// written by Kafka may contain it.
pub(crate) fn resolve<'a>(
    expressions: impl IntoIterator<Item = StrBytes>,
    topics: impl IntoIterator<Item = &'a Arc<str>>,
) -> BTreeMap<StrBytes, BTreeSet<Arc<str>>> {
    let topics: Vec<_> = topics.into_iter().collect();
    // A compiled expression can take megabytes, so only one exists at a time.
    let resolve_one = |expression: StrBytes| {
        let pattern = Pattern::new(&expression).ok();
        let matches =
            |topic: &&Arc<str>| pattern.as_ref().is_some_and(|regex| regex.matches(topic));
        let matching: BTreeSet<_> = topics.iter().copied().filter(matches).cloned().collect();
        (expression, matching)
    };
    expressions.into_iter().map(resolve_one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_whole_names_including_internal_topics() {
        let topics = ["orders", "orders-eu", "my-orders", "__consumer_offsets"].map(Arc::from);
        let expressions = ["orders.*", "orders", ".*", "("].map(StrBytes::from);
        let matches = resolve(expressions, &topics);
        let names = |expression| matches[expression].iter().map(|name| &**name).collect::<Vec<_>>();
        assert_eq!(names("orders.*"), ["orders", "orders-eu"]);
        assert_eq!(names("orders"), ["orders"]);
        assert_eq!(names(".*").len(), topics.len());
        assert!(names("(").is_empty());
    }
}
