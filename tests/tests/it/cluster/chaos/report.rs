//! Checks the histories of one run, and presents the results as Markdown.

use std::collections::{BTreeMap, HashSet};
use std::fmt::Display;
use std::ops::Range;
use std::time::Instant;

use tests::history::check::{Anomaly, Kind, find_anomalies};
use tests::history::clients::Workload;
use tests::history::{Action, History, Operation, Outcome};
use tests::stalls::Progress;

use super::System;
use super::plan::Round;

const HISTORIES_HEADER: &str = "\
| Workload | Ok | Failed | Unknown | Records | Violations | Permitted anomalies |\n\
|---|---|---|---|---|---|---|\n";

const ROUNDS_HEADER: &str = "\
| Faults and their nodes | Longest stall of a default producer | Of a default consumer |\n|---|---|---|\n";

pub(super) struct Report {
    pub(super) text: String,
    /// The anomalies that Kafka's protocol does not permit, each with its workload. The known loss of the control
    /// ([`is_overtaken_first_write`]) appears only in `text`.
    pub(super) violations: Vec<String>,
}

impl Report {
    /// `stalls` is the progress of a producer and of a consumer with default configs.
    pub(super) fn new(
        title: &str,
        system: System,
        histories: &[(Workload, History)],
        rounds: &[(Round, Range<Instant>)],
        stalls: &[Progress; 2],
    ) -> Self {
        let mut report =
            Self { text: format!("## {title}\n\n{ROUNDS_HEADER}"), violations: Vec::new() };
        for (round, time) in rounds {
            let faults = round.iter().map(|(fault, id)| format!("{} {id}", fault.name()));
            let faults = faults.collect::<Vec<_>>().join(", ");
            let [producer, consumer] =
                stalls.each_ref().map(|it| it.longest_stall(time.start, time.end).as_secs_f64());
            report.text += &format!("| {faults} | {producer:.1} s | {consumer:.1} s |\n");
        }
        let faults = rounds.iter().flat_map(|(round, _)| round).map(|(fault, _)| fault.name());
        report.text += &format!("\nFaults: {}.\n\n{HISTORIES_HEADER}", tally(faults));
        for (workload, history) in histories {
            report.add_history(system, *workload, history);
        }
        report
    }

    /// Adds a row. It counts only the operations that send or poll, and the records of the successful ones.
    fn add_history(&mut self, system: System, workload: Workload, history: &History) {
        let with = |outcome| {
            let operations = history.operations.iter();
            operations.filter(move |it| it.action == Action::Steps && it.outcome == outcome)
        };
        let [ok, failed, unknown] =
            [Outcome::Ok, Outcome::Failed, Outcome::Unknown].map(|outcome| with(outcome).count());
        let records = with(Outcome::Ok).flat_map(Operation::sends).count();
        let (permitted, violations): (Vec<_>, Vec<_>) =
            find_anomalies(history).into_iter().partition(|anomaly| anomaly.kind.is_permitted());
        let is_known = |it| system == System::Kafka && is_overtaken_first_write(history, it);
        let unexpected = violations.iter().filter(|it| !is_known(it));
        self.violations.extend(unexpected.map(|it| format!("{workload}: {it:?}")));
        let [violations, permitted] = [violations, permitted]
            .map(|found| tally(found.iter().map(|anomaly| format!("{:?}", anomaly.kind))));
        self.text += &format!(
            "| {workload} | {ok} | {failed} | {unknown} | {records} | {violations} | {permitted} |\n"
        );
    }
}

/// Returns whether `anomaly` is the loss of a record from before the first offset that its producer got for that key. If
/// Kafka rejects a new producer's first batch and accepts its second, librdkafka reports both as written (KAFKA-15591).
fn is_overtaken_first_write(history: &History, anomaly: &Anomaly) -> bool {
    let mut has_offset = HashSet::new();
    for operation in &history.operations {
        for (key, value, offset) in operation.sends() {
            if offset.is_some() {
                has_offset.insert((operation.process, key));
            }
            if anomaly.evidence == format!("value {value} of key {key}") {
                return anomaly.kind == Kind::LostWrite
                    && operation.outcome == Outcome::Ok
                    && !has_offset.contains(&(operation.process, key));
            }
        }
    }
    false
}

/// Lists how often each item occurs, as in `freeze 2, kill 1`.
fn tally<T: Ord + Display>(items: impl Iterator<Item = T>) -> String {
    let mut counts = BTreeMap::new();
    items.for_each(|item| *counts.entry(item).or_insert(0) += 1);
    let entries: Vec<_> = counts.iter().map(|(item, count)| format!("{item} {count}")).collect();
    if entries.is_empty() { "none".to_owned() } else { entries.join(", ") }
}
