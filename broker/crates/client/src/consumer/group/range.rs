//! The `range` assignor, which gives each member consecutive partitions of each topic.

use std::collections::BTreeMap;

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
    let mut shares: BTreeMap<&StrBytes, Vec<TopicPartition>> =
        subscribers.iter().map(|one| (&one.id, Vec::new())).collect();
    for (topic, count) in partitions {
        let mut readers: Vec<&Subscriber> =
            subscribers.iter().filter(|one| one.topics.contains(topic)).collect();
        readers.sort_by_key(|one| (one.instance.is_none(), &one.instance, &one.id));
        let (each, more) = (count / readers.len().max(1), count % readers.len().max(1));
        let mut next = 0;
        for (at, reader) in readers.into_iter().enumerate() {
            let end = next + each + usize::from(at < more);
            let own: Vec<i32> = (next..end).filter_map(|one| i32::try_from(one).ok()).collect();
            next = end;
            if let Some(share) = shares.get_mut(&reader.id).filter(|_| !own.is_empty()) {
                share.push(TopicPartition { topic: topic.clone(), partitions: own });
            }
        }
    }
    shares.into_iter().map(|(id, share)| (id.clone(), share)).collect()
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
    fn neighbouring_partitions_are_shared_out_and_each_is_read_once() {
        let subscribers = [
            subscriber("b", None, &["t"]),
            subscriber("c", Some("i"), &["t", "u"]),
            subscriber("a", None, &["t"]),
            subscriber("d", None, &["gone"]),
        ];
        let partitions = [("t", 5), ("u", 1), ("gone", 0)];
        let partitions = partitions.map(|(topic, count)| (StrBytes::from_static(topic), count));
        let shares = assign(&subscribers, &partitions.into());
        let shown: Vec<String> = shares
            .iter()
            .map(|(id, share)| {
                let share = share.iter().map(|one| format!("{}{:?}", one.topic, one.partitions));
                format!("{id}: {}", share.collect::<Vec<_>>().join(" "))
            })
            .collect();
        assert_eq!(shown, ["a: t[2, 3]", "b: t[4]", "c: t[0, 1] u[0]", "d: "]);
    }
}
