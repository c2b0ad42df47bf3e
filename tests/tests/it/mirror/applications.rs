//! Moves 20 running applications in three groups, with the commands of `docs/start/migration.md`.
//!
//! A separate node stands in for the old schema registry. `ecosystem/kafka.rs` runs the same scenario with Apache Kafka.

mod application;
mod clients;

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::atomic::Ordering;

use serde_json::Value;
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::wait_until;
use tests::environment::barnabas_binary;
use tests::metrics::{scrape, value};
use tests::mirror::{Mirror, Sources, topic_status};
use tests::ports::free_port;
use tests::process::Process;
use tests::registry::{Registry, avro_record};
use tests::share_member::start_from_earliest;

use self::application::{Application, Endpoints, Kind, PARTITIONS, Sequences};
use super::{MIRROR, Site, assert_contains};
use crate::commands::run_cli;

const CLASSIC: Kind = Kind::Group("classic");

/// The name, kind and topic of each application.
const APPLICATIONS: [(&str, Kind, &str); 20] = [
    // The first group of applications.
    ("checkout", Kind::Producer, "orders"),
    ("importer", Kind::Producer, "orders"),
    ("billing", CLASSIC, "orders"),
    ("shipping", Kind::Group("consumer"), "orders"),
    (REHEARSED, CLASSIC, "orders"),
    ("scheduler", Kind::Producer, "jobs"),
    ("jobs", Kind::ShareGroup, "jobs"),
    // The second group.
    ("accounting", Kind::ExactlyOnce("ledger"), "payments"),
    ("reports", CLASSIC, "ledger"),
    ("auditor", Kind::SlowProducer, "audit"),
    ("archive", CLASSIC, "audit"),
    // The third group.
    ("gateway", Kind::Producer, "payments"),
    ("terminal", Kind::Producer, "payments"),
    ("fraud", Kind::Group("consumer"), "payments"),
    ("signup", Kind::SchemaProducer, "profiles"),
    ("newsletter", CLASSIC, "profiles"),
    ("website", Kind::Producer, "clicks"),
    ("mobile", Kind::Producer, "clicks"),
    ("search", CLASSIC, "clicks"),
    (FORGOTTEN, CLASSIC, "clicks"),
];

const REHEARSED: &str = "analytics";
const FORGOTTEN: &str = "exporter";

#[test]
#[ignore = "needs a minute; run ./test full"]
fn twenty_running_applications_move_in_groups() {
    let source = Site::start(Node::new(), &Sources::default());
    migrate(&source.address);
}

/// Runs the scenario with an empty cluster of one broker as the source.
pub(super) fn migrate(source: &str) {
    let mut node = Node::new();
    let old = Endpoints { bootstrap: source.to_owned(), registry: Registry::on(&mut node) };
    let _old_registry = node.start();

    let http = format!("127.0.0.1:{}", free_port());
    let mut node = Node::new().with("barnabas.http.listeners", &format!("http://{http}"));
    let new = Endpoints { bootstrap: node.bootstrap(), registry: Registry::on(&mut node) };
    let sources = Sources::default();
    sources.set(MIRROR, source, &[]);
    let destination = Site::start(node, &sources);
    let mirror = Mirror::new(MIRROR, &destination.address);

    let applications = start_applications(&old);
    mirror.run("create --dry-run");
    mirror.run("create");
    mirror.run("wait --max-lag 10000");
    let mut migration = Migration { applications, old, new, destination, mirror, http };
    migration.move_first_group();
    migration.move_second_group();
    migration.move_third_group();
    migration.find_forgotten_group();
    migration.assert_exactly_once();
    migration.mirror.run("delete --yes");
}

fn start_applications(old: &Endpoints) -> BTreeMap<&'static str, Application> {
    let topics = "orders jobs ledger audit payments profiles clicks";
    let _ =
        run_cli(&old.bootstrap, &format!("topic create {topics} --partitions {PARTITIONS}")).ok();
    start_from_earliest(&mut Client::connect(&old.bootstrap), "jobs");
    // A registry that issued its own IDs in the order of the subjects would swap these two.
    old.registry.register("profiles-value", &avro_record(clients::FIELD));
    old.registry.register("addresses-value", &avro_record("street"));

    let mut applications = BTreeMap::new();
    for (name, kind, topic) in APPLICATIONS {
        applications.entry(name).or_insert(Application::new(name, kind, topic)).start(old);
    }
    applications.values().for_each(|application| application.wait_for_more_than(0));
    applications
}

struct Migration {
    applications: BTreeMap<&'static str, Application>,
    old: Endpoints,
    new: Endpoints,
    destination: Site,
    mirror: Mirror,
    /// The address of the destination's metrics.
    http: String,
}

impl Migration {
    fn stop(&mut self, names: &[&str]) {
        names.iter().for_each(|name| self.applications[*name].request_stop());
        names.iter().for_each(|name| self.applications.get_mut(*name).unwrap().stop());
    }

    fn start_on_destination(&mut self, names: &[&str]) {
        for name in names {
            self.applications.get_mut(*name).unwrap().start(&self.new);
        }
    }

    /// Waits until each application has written or processed another record.
    fn wait_for_progress(&self, names: &[&str]) {
        let all = names.iter().map(|name| &self.applications[*name]);
        let counts: Vec<_> = all.map(|it| (it, it.shared.count())).collect();
        counts.into_iter().for_each(|(application, count)| application.wait_for_more_than(count));
    }

    fn move_consumers(&mut self, names: &[&str]) {
        self.stop(names);
        for name in names {
            self.mirror.run(&format!("wait --group {name}"));
        }
        self.start_on_destination(names);
    }

    /// Restarts the producers while the promotion waits for them.
    fn promote_and_move_producers(&mut self, topics: &[&str], producers: &[&str]) {
        let mut command = Command::new(barnabas_binary());
        command.args(["mirror", "promote", MIRROR, "--idle", "5s", "--yes"]);
        command.args(["--topics", &topics.join("|"), "-b", &self.new.bootstrap]);
        let mut promotion = Process::start("promote", &mut command);
        wait_until("the promotion begins", || {
            assert!(promotion.is_running(), "{}", promotion.output());
            let status: Value = serde_json::from_str(&self.mirror.run("describe --json")).unwrap();
            (topic_status(&status, topics[0])["state"] == "promoting").then_some(())
        });
        for &name in producers {
            self.stop(&[name]);
            self.start_on_destination(&[name]);
        }
        assert!(promotion.wait_for_end().success(), "{}", promotion.output());
        self.wait_for_progress(producers);
    }

    /// It has a rehearsed group, and a share group that moves with a backlog.
    fn move_first_group(&mut self) {
        // If the source's group reached the offsets of the rehearsal, it would be synced again.
        self.stop(&[REHEARSED]);
        self.mirror.run(&format!("wait --group {REHEARSED}"));
        let mut rehearsal = Application::new(REHEARSED, CLASSIC, "orders");
        rehearsal.start(&self.new);
        rehearsal.wait_for_more_than(0);
        rehearsal.stop();
        assert_contains(
            self.mirror.try_run("promote --idle 0s --yes --topics orders").failed(),
            REHEARSED,
        );
        self.destination.run(&format!("group delete {REHEARSED} --yes"));
        self.applications.get_mut(REHEARSED).unwrap().start(&self.old);
        self.applications[REHEARSED].wait_for_more_than(self.count(REHEARSED) + 10);

        self.stop(&["jobs"]);
        self.move_consumers(&["billing", "shipping", REHEARSED]);
        self.wait_for_progress(&["scheduler"]);
        self.mirror.run("wait --group jobs");
        self.start_on_destination(&["jobs"]);
        self.promote_and_move_producers(
            &["orders", "jobs"],
            &["checkout", "importer", "scheduler"],
        );
    }

    fn count(&self, name: &str) -> usize {
        self.applications[name].shared.count()
    }

    /// The input of the exactly-once application remains a mirror topic. The slow producer moves only after it has failed.
    fn move_second_group(&mut self) {
        self.move_consumers(&["reports", "archive"]);
        self.stop(&["accounting"]);
        let auditor = self.applications["auditor"].shared.clone();
        let rejections = auditor.rejections.load(Ordering::Relaxed);
        self.mirror.run("promote --idle 0s --yes --topics ledger|audit");
        self.mirror.run("wait --group accounting");
        self.start_on_destination(&["accounting"]);

        let acknowledged = auditor.count();
        self.applications["auditor"].wait_until("is rejected by the source", |_| {
            assert_eq!(auditor.count(), acknowledged, "the source has accepted a record");
            auditor.rejections.load(Ordering::Relaxed) > rejections
        });
        self.stop(&["auditor"]);
        self.start_on_destination(&["auditor"]);
        self.applications["auditor"].wait_for_more_than(acknowledged);
        self.wait_for_progress(&["accounting", "reports"]);
    }

    /// It has the applications that use schemas, and a group that the operator forgets.
    fn move_third_group(&mut self) {
        self.destination.run(&format!("schema copy --from {} --yes", self.old.registry.url()));
        self.move_consumers(&["fraud", "newsletter", "search"]);
        assert_eq!(self.groups_left_behind(), Some(0.0));
        let producers = ["gateway", "terminal", "signup", "website", "mobile"];
        self.promote_and_move_producers(&["payments", "profiles", "clicks"], &producers);
    }

    fn groups_left_behind(&self) -> Option<f64> {
        let sample = format!("barnabas_mirror_groups_left_behind{{mirror=\"{MIRROR}\"}}");
        value(&scrape(&self.http), &sample)
    }

    fn find_forgotten_group(&mut self) {
        wait_until("the metric counts one group", || {
            (self.groups_left_behind() == Some(1.0)).then_some(())
        });
        assert_contains(run_cli(&self.new.bootstrap, "doctor").stdout, FORGOTTEN);
        let on_source = || {
            let reasons = self.mirror.try_run("wait --idle 2s").failed();
            Vec::from_iter(reasons.lines().filter(|line| line.contains("group")).map(str::to_owned))
        };
        let expected = format!("group {FORGOTTEN}: consumers use the source; stop or move them");
        wait_until("only that group uses the source", || {
            (on_source() == [expected.clone()]).then_some(())
        });

        self.move_consumers(&[FORGOTTEN]);
        wait_until("the metric counts no group", || {
            (self.groups_left_behind() == Some(0.0)).then_some(())
        });
        wait_until("no group uses the source", || {
            (!self.mirror.try_run("wait --idle 2s").failed().contains("group")).then_some(())
        });
        let diagnosis = run_cli(&self.new.bootstrap, "doctor").ok();
        assert!(!diagnosis.contains(FORGOTTEN), "{diagnosis}");
    }

    /// Checks that each consumer has processed exactly the acknowledged records, in their order.
    fn assert_exactly_once(&mut self) {
        let mut written = BTreeMap::<_, Sequences>::new();
        for producer in self.applications.values_mut().filter(|it| it.is_producer()) {
            producer.stop();
            written.entry(producer.shared.topic).or_default().extend(producer.sequences());
        }
        written.insert("ledger", written["payments"].clone());
        for consumer in self.applications.values().filter(|it| !it.is_producer()) {
            let expected = &written[consumer.shared.topic];
            consumer.wait_until("has the last records", |it| {
                let found = it.sequences();
                expected
                    .iter()
                    .all(|(key, all)| found.get(key).and_then(|it| it.last()) == all.last())
            });
        }
        for consumer in self.applications.values_mut().filter(|it| !it.is_producer()) {
            consumer.stop();
            let shared = &consumer.shared;
            assert_eq!(consumer.sequences(), written[shared.topic], "{}", shared.name);
        }
    }
}
