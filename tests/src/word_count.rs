//! Runs `tests/java/WordCount.java`, an exactly-once Kafka Streams application that counts the words of "lines" into
//! "counts", and verifies its output.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::client::Client;
use crate::cluster::wait_until;
use crate::environment::kafka_tools;
use crate::java::compiled;
use crate::process::{Process, TEST_TIMEOUT};
use crate::tool::kcat;
use crate::topics::create_topic;
use crate::transactions::has_transaction;

/// Number of lines per call of `feed`, which makes a few transactions.
const LINES_PER_FEED: usize = 15;

/// The config for broker-side task assignment (KIP-1071). Streams 4.3 does not support static members with it.
pub const BROKER_ASSIGNS: &str = "group.protocol=streams";

/// The application's state and input, and a consumer that continuously reads its output.
#[derive(Debug)]
pub struct WordCount {
    directory: PathBuf,
    bootstrap: String,
    fed: Vec<String>,
    reader: Process,
}

impl WordCount {
    /// Creates the topics. The application's files go in `directory`.
    ///
    /// # Panics
    /// If a topic cannot be created.
    #[must_use]
    pub fn new(bootstrap: &str, directory: &Path) -> Self {
        let first = bootstrap.split(',').next().expect("split gives one part at least");
        let mut client = Client::connect(first);
        for topic in ["lines", "counts"] {
            let _ = create_topic(&mut client, topic, 2, &[]);
        }
        let mut reader = Command::new("kcat");
        reader.args(["-b", bootstrap, "-C", "-q", "-u", "-t", "counts", "-f", "%k %s\n"]);
        Self {
            directory: directory.to_owned(),
            bootstrap: bootstrap.to_owned(),
            fed: Vec::new(),
            reader: Process::start("reader", &mut reader),
        }
    }

    /// Starts an instance with these extra configs. Concurrent instances need distinct names.
    #[must_use]
    pub fn start(&self, name: &str, settings: &[&str]) -> Process {
        let mut java = compiled(&kafka_tools(), "WordCount", &self.directory);
        java.arg(&self.bootstrap);
        java.arg(self.directory.join(name));
        if !settings.contains(&BROKER_ASSIGNS) {
            // With static membership, a new process replaces a killed one immediately.
            java.arg(format!("group.instance.id={name}"));
        }
        java.arg("commit.interval.ms=300").args(settings);
        Process::start(name, &mut java)
    }

    /// Feeds the next lines.
    pub fn feed(&mut self) {
        let next = self.fed.len()..self.fed.len() + LINES_PER_FEED;
        let lines: Vec<String> =
            next.map(|line| format!("all by-{} of-{}", line % 2, line % 7)).collect();
        let once = "-P -t lines -p -1 -X enable.idempotence=true";
        let _ = kcat(&self.bootstrap, once, &(lines.join("\n") + "\n"));
        self.fed.extend(lines);
    }

    /// Waits until every word that was fed has been counted and the reader has seen it.
    pub fn wait_until_counted(&self) {
        let _ = self.reader.wait_for_nth_line(" ", self.words() - 1, TEST_TIMEOUT);
    }

    fn words(&self) -> usize {
        self.fed.iter().flat_map(|line| line.split(' ')).count()
    }

    /// Feeds lines until a transaction is ongoing. It waits for earlier input to be counted, so as not to overload a
    /// slow machine.
    pub fn feed_until_in_transaction(&mut self) {
        wait_until("a transaction of the word count", || {
            if self.reader.output().lines().count() >= self.words() {
                self.feed();
            }
            has_transaction(&self.bootstrap, "Ongoing").then_some(())
        });
    }

    /// Asserts that each word's counts go up from one without gaps or repeats, both for a new consumer and for the
    /// continuous one.
    ///
    /// # Panics
    /// If they do not.
    pub fn assert_counted_once(&self) {
        let mut expected: BTreeMap<&str, usize> = BTreeMap::new();
        for word in self.fed.iter().flat_map(|line| line.split(' ')) {
            *expected.entry(word).or_default() += 1;
        }
        let expected: BTreeMap<&str, Vec<usize>> =
            expected.into_iter().map(|(word, count)| (word, (1..=count).collect())).collect();
        let now = kcat(&self.bootstrap, "-C -q -e -t counts -f %k\\x20%s\\n", "");
        assert_eq!(counts(&now), expected);
        assert_eq!(counts(&self.reader.output()), expected);
    }
}

fn counts(output: &str) -> BTreeMap<&str, Vec<usize>> {
    let mut counts: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for line in output.lines() {
        let (word, count) = line.split_once(' ').expect("a word and its count");
        counts.entry(word).or_default().push(count.parse().expect("a count"));
    }
    counts
}
