//! Runs the scenarios in `scenarios/*.txt`, which contain commands and their expected output.
//!
//! A line that starts with `> ` is a command, and the lines up to the next empty one are its output. Other lines are
//! commentary. Set `UPDATE_SCENARIOS=1` to rewrite the output, then review and commit it.
//!
//! Every scenario also checks that its records round-trip through the encoding, and that replaying them gives the same
//! image.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use protocol_codec::BrokerId;

use crate::command::{AnyCommand, AnyOutcome};
use crate::encoding::{decode_entry, encode_entry};
use crate::image::record::MetadataRecord;
use crate::image::{LogPosition, MetadataImage, apply};
use crate::mutation_quota::MutationBudget;
use crate::state::DecisionContext;
use crate::state::LogReports;
use crate::testing::TestConfigRules;

mod balancer;
mod invariants;
mod mirrors;
mod parse;
mod print;
mod schedule;
mod slow_replicas;
mod tier;

#[test]
fn scenarios() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/state/scenarios");
    let mut scripts: Vec<PathBuf> =
        std::fs::read_dir(dir).unwrap().map(|file| file.unwrap().path()).collect();
    scripts.sort();
    assert!(scripts.len() > 5, "only {} scenarios were found", scripts.len());
    let update = std::env::var_os("UPDATE_SCENARIOS").is_some();
    let mut wrong = Vec::new();
    for path in scripts {
        let expected = std::fs::read_to_string(&path).unwrap();
        let actual = run(&expected);
        if actual != expected {
            if update {
                std::fs::write(&path, &actual).unwrap();
            }
            wrong.push((path, first_difference(&expected, &actual)));
        }
    }
    assert!(wrong.is_empty() || update, "{wrong:#?}");
}

#[test]
fn a_violated_invariant_affects_only_its_partition() {
    let mut cluster = ScenarioCluster::default();
    for id in 1..=2 {
        cluster.run(&format!("register {id} dirs={id}1"));
        cluster.run(&format!("unfence {id}"));
    }
    cluster.run("create t assign=0:1,2;1:1,2");
    let topic_id = cluster.image.topics.by_name("t").unwrap().id;
    let state = |cluster: &ScenarioCluster, index| {
        cluster.image.topics.by_id(&topic_id).unwrap().partition(index).unwrap().as_ref().clone()
    };
    let mut corrupt = state(&cluster, 0);
    corrupt.isr.push(BrokerId(9));
    corrupt.eligible_leader_replicas.push(BrokerId(1));
    let record =
        MetadataRecord::Partition { topic_id, partition_id: 0, registration: corrupt.clone() };
    cluster.image.replay(&record).unwrap();

    assert!(cluster.run("reassign t-0=2,1").contains("Invariant violated"));
    cluster.run("fence 1");
    assert_eq!((state(&cluster, 0), state(&cluster, 1).leader), (corrupt, Some(BrokerId(2))));
    cluster.run("register 1 dirs=11");
    let stopped = state(&cluster, 0);
    assert_eq!(
        (stopped.leader, stopped.isr, stopped.eligible_leader_replicas, stopped.last_known_elr),
        (None, vec![], vec![], stopped.replicas)
    );
}

#[test]
fn maintenance_clears_the_elr_after_the_static_minimum_is_lowered() {
    let mut cluster = ScenarioCluster::default();
    cluster.run("file min.insync.replicas=3");
    for id in 1..=3 {
        cluster.run(&format!("register {id} dirs={id}1"));
        cluster.run(&format!("unfence {id}"));
    }
    cluster.run("create t assign=0:1,2,3");
    cluster.run("fence 2");
    for (min, has_elr) in [(3, true), (2, false)] {
        cluster.run(&format!("file min.insync.replicas={min}"));
        cluster.run("maintain");
        let state = cluster.run("show t");
        assert_eq!(state.contains("elr [2]"), has_elr, "{state}");
    }
}

#[test]
fn broker_ids_start_at_zero() {
    for (id, is_valid) in [(-1, false), (0, true)] {
        let mut cluster = ScenarioCluster::default();
        let output = cluster.run(&format!("register {id} dirs=11"));
        assert_eq!(cluster.image.brokers.get(BrokerId(id)).is_some(), is_valid, "{output}");
    }
}

#[test]
fn log_reports_are_freed_once_their_partition_has_a_leader() {
    let mut cluster = ScenarioCluster::default();
    for id in 1..=2 {
        cluster.run(&format!("register {id} dirs={id}1"));
        cluster.run(&format!("unfence {id}"));
    }
    cluster.run("create t assign=0:1;1:2");
    for command in ["fence 1", "fence 2", "report 1 t-0 0:10", "report 2 t-1 0:10"] {
        cluster.run(command);
    }
    // Both reports are valid for this image, so it reveals whether they are still stored.
    let leaderless = cluster.image.clone();
    let topic_id = leaderless.topics.by_name("t").unwrap().id;
    let stored = |reports: &LogReports| {
        [0, 1].map(|index| reports.get(&leaderless, topic_id, index, BrokerId(index + 1)).is_some())
    };
    assert_eq!(stored(&cluster.log_reports), [true, true]);

    cluster.run("unfence 1");
    cluster.log_reports.prune(&cluster.image);
    assert_eq!(stored(&cluster.log_reports), [false, true]);
}

fn first_difference(expected: &str, actual: &str) -> String {
    let mut lines = expected.lines().zip(actual.lines()).enumerate();
    match lines.find(|(_, (expected, actual))| expected != actual) {
        Some((number, (expected, actual))) => {
            format!("line {}: expected\n{expected}\nbut got\n{actual}", number + 1)
        }
        None => "the outputs differ in length".to_owned(),
    }
}

/// Returns the script with the actual output of its commands.
fn run(script: &str) -> String {
    let mut cluster = ScenarioCluster::default();
    let mut out = String::new();
    let mut skipping = false;
    for line in script.lines() {
        if let Some(command) = line.strip_prefix("> ") {
            writeln!(out, "{line}").unwrap();
            out.push_str(&cluster.run(command));
            skipping = true;
        } else if line.is_empty() || !skipping {
            skipping = false;
            writeln!(out, "{line}").unwrap();
        }
    }
    cluster.check_replay();
    out
}

/// The image after the commands so far, and the records that produced it.
#[derive(Default)]
struct ScenarioCluster {
    /// The static configuration of the active controller.
    rules: TestConfigRules,
    image: MetadataImage,
    log: Vec<Vec<MetadataRecord>>,
    log_reports: LogReports,
    commands: u32,
}

impl ScenarioCluster {
    fn run(&mut self, line: &str) -> String {
        if line == "show balancer" {
            return balancer::show(&self.image);
        }
        if let Some(subject) = line.strip_prefix("show") {
            return print::show(&self.image, subject.trim());
        }
        // Simulates a failover to a controller with a different properties file.
        if let Some(min) = line.strip_prefix("file min.insync.replicas=") {
            self.rules.min_insync_replicas = Some(min.parse().unwrap());
            return String::new();
        }
        if let Some(limit) = line.strip_prefix("limits ") {
            self.rules.metadata_limit = Some(limit.parse().unwrap());
            return String::new();
        }
        let command = parse::command(line, &self.image);
        let outcome = self.decide(&command);
        let mut text = print::outcome(&outcome);
        if let Some(records) = self.log.last().filter(|records| !records.is_empty()) {
            text.push_str(&print::records(records));
        }
        text
    }

    fn decide(&mut self, command: &AnyCommand) -> AnyOutcome {
        self.commands += 1;
        let seed = u128::from(self.commands);
        match command {
            AnyCommand::ReportLogs(request) => self.log_reports.record(&self.image, request),
            AnyCommand::BrokerHeartbeat(it) => self.log_reports.disks.record(&self.image, it),
            _ => {}
        }
        let rules = &self.rules;
        let log_reports = &self.log_reports;
        let budget = MutationBudget::default();
        let context = DecisionContext {
            rules,
            features: crate::features::ALL,
            now_ms: 0,
            seed,
            node_id: BrokerId(1),
            budget,
            log_reports,
        };
        let decision = command.decide(&self.image, &context).unwrap();
        assert_eq!(
            decision,
            command.decide(&self.image, &context).unwrap(),
            "decisions are deterministic"
        );
        let records = decode_entry(&encode_entry(&decision.records)).unwrap();
        assert_eq!(records, decision.records);
        let position = LogPosition { index: self.image.last_applied.index + 1, term: 1 };
        self.image = apply(&self.image, position, &records).unwrap();
        self.log.push(records);
        decision.outcome
    }

    fn check_replay(&self) {
        let mut replayed = MetadataImage::default();
        for records in &self.log {
            let position = LogPosition { index: replayed.last_applied.index + 1, term: 1 };
            replayed = apply(&replayed, position, records).unwrap();
        }
        assert_eq!(replayed, self.image);
    }
}
