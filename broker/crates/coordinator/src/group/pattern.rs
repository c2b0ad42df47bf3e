//! Which topics subscriptions by a pattern mean.
//!
//! As in Kafka the whole name has to match, and internal topics match like any others: what a member may
//! not describe is left out by who asks. The time this takes is linear in all names together.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_common::pattern::Pattern;
use protocol_codec::StrBytes;

/// The topics that each expression matches. One that makes no sense matches none: a heartbeat with it was
/// refused, but a log may have it that somebody else wrote.
pub fn resolve<'a>(
    expressions: impl IntoIterator<Item = StrBytes>,
    topics: impl IntoIterator<Item = &'a Arc<str>>,
) -> BTreeMap<StrBytes, BTreeSet<Arc<str>>> {
    let topics: Vec<_> = topics.into_iter().collect();
    // A compiled expression can take megabytes, so only one exists at a time.
    let resolve_one = |expression: StrBytes| {
        let pattern = Pattern::new(&expression).ok();
        let matches = |topic: &&Arc<str>| pattern.as_ref().is_some_and(|one| one.matches(topic));
        let matching: BTreeSet<_> = topics.iter().copied().filter(matches).cloned().collect();
        (expression, matching)
    };
    expressions.into_iter().map(resolve_one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_names_match_internal_ones_too() {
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
