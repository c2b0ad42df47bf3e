//! Parses the balancer's commands in scenarios, and formats its state.

use std::fmt::Write as _;

use protocol_codec::BrokerId;

use crate::command::{AnyCommand, Balance, BalancerChange, MoveChange};
use crate::features::balancer::image::{BrokerMark, DrainOptions, MoveReason, QueuedMove};
use crate::image::MetadataImage;

/// `drain BROKER`, `maintenance BROKER [end]`, `queue t-0 TARGET [EXPECTED]`, `start t-0 REPLICAS`, or `revert|remove|cancel t-0`
pub(super) fn command(words: &[&str], image: &MetadataImage) -> AnyCommand {
    let ids =
        |text: &&str| text.split(',').map(|id| id.parse().unwrap()).collect::<Vec<BrokerId>>();
    let change = match words[0] {
        "drain" => {
            let mark = Some(BrokerMark::Draining(DrainOptions::default()));
            return AnyCommand::Balance(Balance(vec![BalancerChange::Mark {
                broker_id: ids(&words[1])[0],
                mark,
            }]));
        }
        "maintenance" => {
            let broker_id = ids(&words[1])[0];
            let change = BalancerChange::Maintenance { broker_id, is_enabled: words.len() == 2 };
            return AnyCommand::Balance(Balance(vec![change]));
        }
        "queue" => MoveChange::Queue {
            queued: QueuedMove { target: ids(&words[2]), reason: MoveReason::Drain },
            expected: words.get(3).map(ids),
        },
        "start" => MoveChange::Start(ids(&words[2])),
        "revert" => MoveChange::Revert,
        "remove" => MoveChange::Remove,
        "cancel" => MoveChange::Cancel,
        other => panic!("unknown change {other}"),
    };
    let (topic, index) = words[1].rsplit_once('-').unwrap();
    let partition = (image.topics.by_name(topic).unwrap().id, index.parse().unwrap());
    AnyCommand::Balance(Balance(vec![BalancerChange::Move(partition, change)]))
}

pub(super) fn show(image: &MetadataImage) -> String {
    let name = |id| &image.topics.by_id(id).unwrap().name;
    let mut out = String::new();
    for (id, mark) in image.brokers.marks() {
        writeln!(
            out,
            "broker {id} is {}",
            if *mark == BrokerMark::New { "new" } else { "draining" }
        )
        .unwrap();
    }
    for ((topic_id, index), queued) in &image.balancer.moves {
        writeln!(out, "{}-{index} moves to {:?}", name(topic_id), queued.target).unwrap();
    }
    for topic_id in image.balancer.manual_topics.keys() {
        writeln!(out, "{} is manually assigned", name(topic_id)).unwrap();
    }
    if out.is_empty() { "(nothing)\n".to_owned() } else { out }
}
