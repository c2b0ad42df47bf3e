//! The `range` assignor, which gives each member consecutive partitions of each topic.

use std::collections::BTreeMap;

use node_common::sort::{CollectBTree as _, OrderBy as _};
use protocol_codec::StrBytes;
use protocol_codec::data::consumer_protocol_assignment::TopicPartition;

/// A group member and its subscription.
#[derive(Clone, Debug)]
pub(super) struct Subscriber {
    pub(super) id: StrBytes,
    /// The `group.instance.id`. Members are sorted by it, so a static member keeps its partitions across restarts.
    pub(super) instance: Option<StrBytes>,
    pub(super) topics: Vec<StrBytes>,
}

/// Returns the assignment of every member, including empty ones.
pub(super) fn assign(
    subscribers: &[Subscriber],
    partitions: &BTreeMap<StrBytes, usize>,
) -> Vec<(StrBytes, Vec<TopicPartition>)> {
    let mut assignments: BTreeMap<&StrBytes, Vec<TopicPartition>> =
        subscribers.iter().map(|member| (&member.id, Vec::new())).collect_btree();
    for (topic, count) in partitions {
        let mut readers: Vec<&Subscriber> =
            subscribers.iter().filter(|member| member.topics.contains(topic)).collect();
        readers.order_by_key(|member| (member.instance.is_none(), &member.instance, &member.id));
        let quota = count / readers.len().max(1);
        let remainder = count % readers.len().max(1);
        let mut next = 0;
        for (index, reader) in readers.into_iter().enumerate() {
            let end = next + quota + usize::from(index < remainder);
            let own: Vec<i32> =
                (next..end).filter_map(|partition| i32::try_from(partition).ok()).collect();
            next = end;
            if let Some(assignment) = assignments.get_mut(&reader.id).filter(|_| !own.is_empty()) {
                assignment.push(TopicPartition { topic: topic.clone(), partitions: own });
            }
        }
    }
    assignments.into_iter().map(|(id, assignment)| (id.clone(), assignment)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subscriber(
        id: &'static str,
        instance: Option<&'static str>,
        topics: &[&'static str],
    ) -> Subscriber {
        let topics = topics.iter().map(|topic| StrBytes::from_static(topic)).collect();
        Subscriber { id: id.into(), instance: instance.map(Into::into), topics }
    }

    #[test]
    fn assigns_consecutive_partitions_exactly_once() {
        let subscribers = [
            subscriber("b", None, &["t"]),
            subscriber("c", Some("i"), &["t", "u"]),
            subscriber("a", None, &["t"]),
            subscriber("d", None, &["gone"]),
        ];
        let partitions = [("t", 5), ("u", 1), ("gone", 0)];
        let partitions = partitions.map(|(topic, count)| (StrBytes::from_static(topic), count));
        let assignments = assign(&subscribers, &partitions.into());
        let shown: Vec<String> = assignments
            .iter()
            .map(|(id, assignment)| {
                let assignment =
                    assignment.iter().map(|entry| format!("{}{:?}", entry.topic, entry.partitions));
                format!("{id}: {}", assignment.collect::<Vec<_>>().join(" "))
            })
            .collect();
        assert_eq!(shown, ["a: t[2, 3]", "b: t[4]", "c: t[0, 1] u[0]", "d: "]);
    }
}
