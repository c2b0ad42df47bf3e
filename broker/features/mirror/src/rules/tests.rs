//! Runs the scenarios in `scenarios/*.txt`, which contain commands and their expected output.
//!
//! A line that starts with `> ` is a command, and the following lines up to the next command or blank line are its output.
//! All other lines are commentary. Set `UPDATE_SCENARIOS=1` to rewrite the output, then review and commit it.
//!
//! | command | effect |
//! |---|---|
//! | `mirror TOPIC...` | Starts again with topics of 10 records, which are copied and have been idle for an hour. |
//! | `set PATH JSON` | Replaces a field of the [`Facts`]. A path can begin with the name of a topic. |
//! | `producer TOPIC NAME IDLE_S PAUSE_S` | Adds a producer to the source. |
//! | `group NAME JSON` | Adds a group of the first topic, with these fields of a [`GroupStatus`]. |
//! | `promote [JSON]`, `failover`, `cancel`, `unfence` | Prints the decision, and applies a promotion. |
//! | `steps`, `send` | Prints the steps of the sync task, or carries them out without a response from the source. |
//! | `final-sync`, `complete` | Mark the start and the end of a final sync. |
//! | `status`, `wait lag N`, `wait group NAME`, `wait idle SECONDS` | Print the status or the obstacles. |

use std::path::Path;

use broker_client::json_api::mirror::groups::{GroupStatus, OffsetsStatus};
use broker_client::json_api::mirror::snapshot::End;
use broker_client::json_api::mirror::{Obstacles, PromotionOptions};
use protocol_codec::BrokerId;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::steps::Step;
use super::*;

const HOUR_MS: i64 = 3_600_000;

#[test]
fn scenarios() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/rules/scenarios");
    let paths: Vec<_> =
        std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert!(paths.len() > 3, "only {} scenarios were found", paths.len());
    for path in paths {
        let expected = std::fs::read_to_string(&path).unwrap();
        let mut world = World::default();
        let mut actual = Vec::new();
        let mut is_output = false;
        for line in expected.lines() {
            if let Some(command) = line.strip_prefix("> ") {
                actual.push(line.to_owned());
                actual.extend(world.run(command));
                is_output = true;
            } else if line.is_empty() || !is_output {
                actual.push(line.to_owned());
                is_output = false;
            }
        }
        if std::env::var_os("UPDATE_SCENARIOS").is_some() {
            std::fs::write(&path, actual.join("\n") + "\n").unwrap();
            continue;
        }
        for (number, (actual, expected)) in (1..).zip(actual.iter().zip(expected.lines())) {
            assert_eq!(actual, expected, "{}:{number}", path.display());
        }
        assert_eq!(actual.len(), expected.lines().count(), "{}", path.display());
    }
}

#[derive(Default)]
struct World {
    facts: Facts,
    before_final_sync: Facts,
}

fn topic(name: &str, number: u8) -> TopicFacts {
    let copied = PartitionProgress {
        high_watermark: 10,
        last_stable_offset: 10,
        source_end_offset: Some(10),
        ..Default::default()
    };
    let ends = vec![End { offset: 10, leader_epoch: 0 }];
    TopicFacts {
        name: name.to_owned(),
        id: Uuid::from_bytes([number; 16]),
        partition_count: 1,
        partitions: vec![copied],
        source: SourceTopic { ends, observed_ms: HOUR_MS, state_ms: HOUR_MS, ..Default::default() },
        ..Default::default()
    }
}

/// Returns `base` with the fields of `patch`. An object replaces only the fields that it has.
fn patched<T: Serialize + DeserializeOwned>(base: &T, path: &str, patch: &str) -> T {
    fn merge(target: &mut Value, patch: Value) {
        match (target, patch) {
            (Value::Object(target), Value::Object(patch)) => {
                for (key, value) in patch {
                    merge(target.get_mut(&key).unwrap_or_else(|| panic!("no field {key}")), value);
                }
            }
            (target, patch) => *target = patch,
        }
    }
    let mut value = serde_json::to_value(base).unwrap();
    let target = value.pointer_mut(path).unwrap_or_else(|| panic!("no field {path}"));
    merge(target, serde_json::from_str(patch).unwrap_or_else(|_| patch.into()));
    serde_json::from_value(value).unwrap()
}

fn labelled(label: &str, lines: impl IntoIterator<Item = String>) -> Vec<String> {
    lines.into_iter().map(|line| format!("{label}: {line}")).collect()
}

fn obstacles(Obstacles { permanent, transient }: Obstacles) -> Vec<String> {
    let lines = [labelled("permanent", permanent), labelled("transient", transient)].concat();
    if lines.is_empty() { vec!["ok".to_owned()] } else { lines }
}

impl World {
    fn run(&mut self, line: &str) -> Vec<String> {
        let (command, rest) = line.split_once(' ').unwrap_or((line, ""));
        let (first, others) = rest.split_once(' ').unwrap_or((rest, ""));
        let facts = &self.facts;
        let all = &Matcher::ALL;
        match (command, first) {
            ("promote", _) => return self.promote(rest),
            ("failover", _) => {
                let (plan, changes) = promotion::fail_over(facts, all, 0);
                return [labelled("warning", plan.warnings), self.apply(changes)].concat();
            }
            ("cancel", _) => {
                return self
                    .apply(promotion::cancel(facts, all).into_iter().map(|it| it.1).collect());
            }
            ("unfence", _) => return Vec::from_iter(promotion::unfence(facts, all).err()),
            ("steps" | "send", _) => return self.steps(command == "send"),
            ("complete", _) => {
                let topics: Vec<_> = self.before_final_sync.topics.values().collect();
                let result = promotion::complete(&self.before_final_sync, facts, &topics, 0);
                return result.map_or_else(|reason| vec![reason], |changes| self.apply(changes));
            }
            ("status", _) => return self.status(),
            ("wait", "lag") => return obstacles(goals::caught_up(facts, others.parse().unwrap())),
            ("wait", "group") => return obstacles(goals::group_synced(facts, others)),
            ("wait", _) => {
                return obstacles(goals::source_unused(
                    facts,
                    all,
                    others.parse::<i64>().unwrap() * 1000,
                ));
            }
            ("final-sync", _) => self.before_final_sync = facts.clone(),
            _ => self.arrange(command, first, others),
        }
        Vec::new()
    }

    fn arrange(&mut self, command: &str, first: &str, others: &str) {
        let facts = &mut self.facts;
        match (command, &others.split_whitespace().collect::<Vec<_>>()[..]) {
            ("mirror", names) => {
                let names = [&[first], names].concat();
                let offsets = OffsetsStatus {
                    is_complete: true,
                    observed_ms: 3_600_000,
                    ..Default::default()
                };
                let configs = names
                    .iter()
                    .map(|name| ((*name).to_owned(), [("key".to_owned(), None)].into()));
                *facts = Facts {
                    mirror: Mirror { name: "m".into(), ..Default::default() },
                    sync: Some(SyncStatus { is_listed: true, offsets, ..Default::default() }),
                    answer: Answer { fences: Some(Ok(configs.collect())), ..Default::default() },
                    topics: (1..)
                        .zip(&names)
                        .map(|(id, name)| ((*name).to_owned(), topic(name, id)))
                        .collect(),
                    may_retire_source: false,
                };
            }
            ("set", _) => {
                let is_topic = facts.topics.contains_key(first.split('.').next().unwrap());
                let path = format!(
                    "{}/{}",
                    if is_topic { "/topics" } else { "" },
                    first.replace('.', "/")
                );
                *facts = patched(facts, &path, others);
            }
            ("producer", [name, idle_s, pause_s]) => {
                let ms = |seconds: &str| seconds.parse::<i64>().unwrap() * 1000;
                let writes = Writes { idle_ms: ms(idle_s), pause_ms: ms(pause_s) };
                let source = &mut facts.topics.get_mut(first).unwrap().source;
                source.writes =
                    source.writes.filter(|it| it.idle_ms <= writes.idle_ms).or(Some(writes));
                source.producers.push(Producer {
                    name: Some((*name).to_owned()),
                    writes,
                    ..Default::default()
                });
            }
            ("group", _) => {
                let topics = facts.topics.keys().take(1).cloned().collect();
                let group = patched(
                    &GroupStatus { group: first.to_owned(), topics, ..Default::default() },
                    "",
                    others,
                );
                facts.sync.as_mut().unwrap().offsets.listed.push(group.clone());
                facts.answer.groups.push(group);
            }
            _ => panic!("unknown command {command}"),
        }
    }

    fn promote(&mut self, options: &str) -> Vec<String> {
        let options = patched(
            &PromotionOptions::default(),
            "",
            if options.is_empty() { "{}" } else { options },
        );
        if options.no_fence {
            self.facts.answer.fences = None;
        }
        match promotion::begin(&self.facts, &Matcher::ALL, &options) {
            Ok((plan, changes)) => {
                [labelled("warning", plan.warnings), self.apply(changes)].concat()
            }
            Err(refusal) => obstacles(refusal),
        }
    }

    /// Describes the changes, and applies those that later commands depend on.
    fn apply(&mut self, changes: Vec<MirrorChange>) -> Vec<String> {
        let describe = |change| {
            let MirrorChange::Topic { topic_id, change, .. } = change else {
                return "new version".to_owned();
            };
            let topic = self.facts.topics.values_mut().find(|topic| topic.id == topic_id).unwrap();
            let TopicFacts { name, mirrored, source, .. } = topic;
            match change {
                MirrorTopicChange::Drain(promotion, configs) => {
                    let kind = if configs.is_some() { "fence" } else { "complete" };
                    if let Some(original_configs) =
                        configs.filter(|_| mirrored.source_fence.is_none())
                    {
                        mirrored.source_fence =
                            Some(SourceFence { original_configs, ..Default::default() });
                        source.fence = Some(FenceView::default());
                    }
                    mirrored.state = MirrorState::Draining;
                    mirrored.promotion = Some(promotion);
                    mirrored.state_epoch += 1;
                    format!(
                        "{name}: drain, and {kind} after {} idle",
                        age(promotion.idle_ms.cast_signed())
                    )
                }
                MirrorTopicChange::ReplaceSourceFence(_, fence) => {
                    mirrored.source_fence.clone_from(&fence);
                    let Some(SourceFence { state, late_set_s, late_lift_s, version, .. }) = fence
                    else {
                        return format!("{name}: forget the fence");
                    };
                    source.fence = source.fence.take().map(|view| FenceView {
                        version,
                        version_ms: 0,
                        ..view
                    });
                    format!(
                        "{name}: record {state:?}, late set {late_set_s} s, late lift {late_lift_s} s"
                    )
                }
                change => format!("{name}: {change:?}"),
            }
        };
        changes.into_iter().map(describe).collect()
    }

    fn steps(&mut self, sends: bool) -> Vec<String> {
        let mut lines = Vec::new();
        let mut changes = Vec::new();
        for (topic, step) in steps::next(&self.facts) {
            match step {
                Step::Record(fence) => changes.extend(topic.replace_fence(fence)),
                Step::Send if sends => changes.extend(steps::before_request(topic, BrokerId(1))),
                Step::Send => lines.push(format!("{}: send", topic.name)),
                Step::Promote(_) => lines.push(format!("{}: final sync", topic.name)),
            }
        }
        lines.extend(self.apply(changes));
        if lines.is_empty() { vec!["none".to_owned()] } else { lines }
    }

    fn status(&self) -> Vec<String> {
        let status = status::of(&self.facts);
        let topics = status.topics.iter().map(|it| {
            format!(
                "{}: {}, source {:?}, lag {:?}",
                it.topic,
                it.state.name(),
                it.source,
                it.progress.lag
            )
        });
        [topics.collect(), labelled("problem", status.problems), labelled("note", status.notes)]
            .concat()
    }
}
