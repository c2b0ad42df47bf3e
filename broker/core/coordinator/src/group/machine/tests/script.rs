//! Runs the test scripts, which contain prose, commands (`> ...`) and the outcome below each command.
//!
//! Arguments are `key=value` pairs and a few bare words; see [`World::run`]. Requests are numbered in order, so `#3` is
//! the response to the third request.

use std::collections::{BTreeSet, HashMap};
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use broker_config::SecurityProtocol;
use broker_security::context::{ConnectionInfo, ListenerInfo, ListenerKind, RequestContext};
use controller::image::topics::PartitionRegistration;
use controller::{LogPosition, MetadataImage, MetadataRecord};
use protocol_codec::{ApiKey, Uuid};

use super::replica::Replica;
use crate::group::GroupConfig;
use crate::group::background_task::{BackgroundTask, Subscriber};
use crate::group::event::{Event, Now, Outcome, Token};
use crate::group::machine::GroupMachine;
use crate::runtime::StateMachine;

mod command;
mod show;

fn directory() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("src/group/machine/scripts")
}

/// Runs a script and compares its expected outcomes with the actual ones.
pub(super) fn check(name: &str) {
    let path = directory().join(name).with_extension("txt");
    let script = fs::read_to_string(&path).unwrap();
    let played = play(&script);
    if std::env::var_os("UPDATE_SCRIPTS").is_some() {
        fs::write(&path, played).unwrap();
        return;
    }
    assert!(played == script, "{} has different output:\n{played}", path.display());
}

pub(super) fn assert_all_listed(names: &[&str]) {
    let mut found: Vec<String> = fs::read_dir(directory())
        .unwrap()
        .map(|entry| entry.unwrap().path().file_stem().unwrap().to_str().unwrap().to_owned())
        .collect();
    found.sort();
    let mut listed = names.to_vec();
    listed.sort_unstable();
    assert_eq!(found, listed);
}

/// Returns the script with the actual outcomes. A line of `=` resets the state.
fn play(script: &str) -> String {
    let mut world = World::new();
    let mut played = String::new();
    let mut is_outcome = false;
    for line in script.lines() {
        if let Some(command) = line.strip_prefix("> ") {
            is_outcome = true;
            played += &format!("{line}\n");
            played += &world.run(command);
            continue;
        }
        is_outcome &= line.starts_with("  ");
        if is_outcome {
            continue;
        }
        if line.starts_with("==") {
            world = World::new();
        }
        played += &format!("{line}\n");
    }
    played
}

pub(super) struct World {
    config: GroupConfig,
    pub(super) machine: GroupMachine,
    replica: Replica,
    image: Arc<MetadataImage>,
    now_ms: i64,
    next_token: u64,
    next_suffix: u64,
    waiting: BTreeSet<u64>,
}

impl World {
    pub(super) fn new() -> Self {
        Self::with(GroupConfig::default())
    }

    pub(super) fn with(config: GroupConfig) -> Self {
        let machine = GroupMachine::new(Arc::new(config.clone()));
        let replica = Replica::new();
        let waiting = BTreeSet::new();
        let image = Arc::default();
        Self { config, machine, replica, image, now_ms: 0, next_token: 1, next_suffix: 1, waiting }
    }

    fn now(&self) -> Now {
        Now::exact(self.now_ms, 1_000_000 + self.now_ms)
    }

    fn token(&mut self) -> Token {
        let token = Token(self.next_token);
        self.next_token += 1;
        self.waiting.insert(token.0);
        token
    }

    /// Runs one command and returns its outcome, with one indented line per record and reply.
    pub(super) fn run(&mut self, line: &str) -> String {
        let mut words = line.split_whitespace();
        let verb = words.next().unwrap();
        let args = Args::parse(words);
        match verb {
            "config" => {
                self.configure(&args);
                String::new()
            }
            "time" => {
                let step: i64 = args.word(0).parse().unwrap();
                self.advance_to(self.now_ms + step)
            }
            "deadline" => match self.machine.next_deadline() {
                Some(at_ms) => format!("  in {} ms\n", at_ms - self.now_ms),
                None => "  never\n".to_owned(),
            },
            "restart" => {
                let config = Arc::new(self.config.clone());
                let (machine, outcome) = self.replica.restart(config, self.now(), &self.image);
                self.machine = machine;
                // The runtime fails all pending requests when a shard closes.
                self.waiting.clear();
                self.show(&outcome)
            }
            "topics" => self.set_image(topics(&args.words)),
            _ => {
                let event = command::event(self, verb, &args);
                self.handle(event)
            }
        }
    }

    pub(super) fn image(&self) -> &Arc<MetadataImage> {
        &self.image
    }

    /// Applies a metadata image and returns the resulting output.
    pub(super) fn set_image(&mut self, image: Arc<MetadataImage>) -> String {
        self.image = image;
        self.machine.on_metadata(self.now(), &self.image);
        self.advance_to(self.now_ms)
    }

    fn configure(&mut self, args: &Args) {
        let config = &mut self.config;
        config.max_size = args.number("max_size", config.max_size);
        config.consumer.members.max_size =
            args.number("consumers", config.consumer.members.max_size);
        config.initial_rebalance_delay_ms = args.number("delay", config.initial_rebalance_delay_ms);
        config.record_bytes_max = args.number("record_bytes", config.record_bytes_max);
        config.offset_metadata_bytes_max =
            args.number("metadata_bytes", config.offset_metadata_bytes_max);
        config.offsets_retention_ms = args.number("retention", config.offsets_retention_ms);
        config.commits_new_partitions =
            args.number("new_partitions", config.commits_new_partitions);
        self.machine.config = Arc::new(config.clone());
    }

    fn handle(&mut self, event: Event) -> String {
        let outcome = self.machine.handle(self.now(), event);
        self.show(&outcome)
    }

    /// Advances the clock to `until_ms`, running each timer at its deadline.
    fn advance_to(&mut self, until_ms: i64) -> String {
        let mut shown = String::new();
        while let Some(at_ms) = self.machine.next_deadline().filter(|at_ms| *at_ms <= until_ms) {
            self.now_ms = self.now_ms.max(at_ms);
            let outcome = self.machine.on_time(self.now());
            if outcome != Outcome::default() {
                shown += &format!("  at {} ms\n", self.now_ms);
            }
            shown += &self.show(&outcome);
        }
        self.now_ms = until_ms;
        shown
    }

    /// Returns the requests that have no response yet.
    pub(super) fn pending_requests(&self) -> Vec<u64> {
        self.waiting.iter().copied().collect()
    }

    fn show(&mut self, outcome: &Outcome) -> String {
        for (token, _) in &outcome.replies {
            assert!(self.waiting.remove(&token.0), "#{} has a second response", token.0);
        }
        self.replica.follow(&self.machine, outcome);
        let mut shown = show::outcome(outcome);
        for task in &outcome.tasks {
            // Tasks run synchronously.
            let BackgroundTask { group_id, epoch, spec, .. } = task.clone();
            shown += &format!("  the assignor runs for epoch {epoch}\n");
            let result = Some(spec.run(|_, _| true));
            shown += &self.handle(Event::TaskDone { group_id, epoch, result });
        }
        shown
    }
}

/// Returns a client with this connection number.
pub(super) fn viewer(connection: u64) -> Subscriber {
    let listener = ListenerInfo {
        name: "PLAINTEXT".into(),
        kind: ListenerKind::Broker,
        protocol: SecurityProtocol::Plaintext,
    };
    let peer = "127.0.0.1:1".parse().unwrap();
    Subscriber::new(&RequestContext {
        api_key: ApiKey::ConsumerGroupHeartbeat,
        api_version: 1,
        correlation_id: 0,
        client_id: None,
        connection: Arc::new(ConnectionInfo::new(connection, &listener, peer)),
        received: Instant::now(),
        response_bytes_max: 0,
    })
}

/// Builds an image from `name:partitions` words such as `t:4`. A topic's ID repeats its first letter, or the byte
/// in a third field.
pub(super) fn topics(words: &[String]) -> Arc<MetadataImage> {
    let mut records = Vec::new();
    for word in words {
        let (name, count) = word.split_once(':').unwrap();
        let (count, id) = count
            .split_once(':')
            .map_or((count, name.as_bytes()[0]), |(count, id)| (count, id.parse().unwrap()));
        let topic_id = Uuid::from_bytes([id; 16]);
        records.push(MetadataRecord::Topic { name: name.into(), topic_id });
        let partitions = 0..count.parse().unwrap();
        records.extend(partitions.map(|partition_id| MetadataRecord::Partition {
            topic_id,
            partition_id,
            registration: PartitionRegistration::default(),
        }));
    }
    Arc::new(controller::apply(&Arc::default(), LogPosition::default(), &records).unwrap())
}

/// The arguments of a command.
struct Args {
    words: Vec<String>,
    pairs: HashMap<String, String>,
}

impl Args {
    fn parse<'a>(words: impl Iterator<Item = &'a str>) -> Self {
        let mut bare = Vec::new();
        let mut pairs = HashMap::new();
        for word in words {
            match word.split_once('=') {
                Some((key, value)) => drop(pairs.insert(key.to_owned(), value.to_owned())),
                None => bare.push(word.to_owned()),
            }
        }
        Self { words: bare, pairs }
    }

    fn word(&self, index: usize) -> &str {
        self.words.get(index).map(String::as_str).unwrap_or_default()
    }

    fn get(&self, key: &str) -> Option<&str> {
        self.pairs.get(key).map(String::as_str)
    }

    fn text(&self, key: &str, default: &str) -> String {
        self.get(key).unwrap_or(default).to_owned()
    }

    fn number<N: std::str::FromStr<Err: std::fmt::Debug>>(&self, key: &str, default: N) -> N {
        self.get(key).map_or(default, |value| value.parse().unwrap())
    }

    /// Returns a comma-separated list, or an empty list if the key is missing.
    fn list(&self, key: &str) -> Vec<&str> {
        let items = self.get(key).into_iter().flat_map(|value| value.split(','));
        items.filter(|item| !item.is_empty()).collect()
    }
}
