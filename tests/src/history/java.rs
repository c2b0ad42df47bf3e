//! Kafka's Java client, which executes the calls in `tests/java/HistoryClient.java`. That file describes the protocol.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::str::FromStr;

use tempfile::TempDir;

use super::session::{Call, Event, Instance, Reply, Settings};
use super::{KEYS, Offsets, Rebalance, Record};
use crate::environment::kafka_libs;
use crate::java::compiled;
use crate::process::Process;

/// The JVM that runs all instances of the Java client.
#[derive(Debug)]
pub(super) struct Jvm {
    process: Process,
    address: String,
    _classes: TempDir,
}

impl Jvm {
    pub(super) fn start() -> Self {
        let classes = tempfile::tempdir().expect("the temporary directory is writable");
        let mut command = compiled(&kafka_libs(), "HistoryClient", classes.path());
        let process = Process::start("HistoryClient", &mut command);
        let address = process.wait_for_line("Listening on ").replace("Listening on ", "");
        Self { process, address, _classes: classes }
    }

    pub(super) fn open(&self, settings: &Settings) -> Box<dyn Instance> {
        let stream = TcpStream::connect(&self.address).unwrap_or_else(|error| {
            panic!("{error}. The JVM's output:\n{}", self.process.output())
        });
        stream.set_nodelay(true).expect("a TCP socket");
        let Settings { bootstrap, topic, group, protocol, timeouts, transactional_id } = settings;
        let timeouts = format!("{} {}", timeouts.request_ms, timeouts.delivery_ms);
        let partitions = KEYS.len();
        let id = transactional_id.as_deref().unwrap_or_default();
        let line = format!("{bootstrap} {topic} {partitions} {group} {protocol} {timeouts} {id}\n");
        (&stream).write_all(line.as_bytes()).expect("the JVM reads");
        Box::new(Connection(BufReader::new(stream)))
    }
}

struct Connection(BufReader<TcpStream>);

impl Instance for Connection {
    fn execute(&mut self, call: Call) -> Reply {
        let line = encode(&call) + "\n";
        self.0.get_mut().write_all(line.as_bytes()).map_err(|error| error.to_string())?;
        let mut events = Vec::new();
        for line in (&mut self.0).lines() {
            let line = line.map_err(|error| error.to_string())?;
            let words: Vec<&str> = line.split(' ').collect();
            events.push(match words[..] {
                ["ok"] => return Ok(events),
                ["error", ..] => return Err(words[1..].join(" ")),
                ["record", key, offset, value] => Event::Record(Record {
                    key: number(key),
                    offset: number(offset),
                    value: number(value),
                }),
                ["offset", key, offset] => Event::Offset(number(key), number(offset)),
                [change @ ("assigned" | "revoked"), ..] => Event::Rebalance(Rebalance {
                    is_revocation: change == "revoked",
                    keys: words[1..].iter().copied().map(number).collect(),
                }),
                _ => panic!("HistoryClient printed the unknown event {line:?}"),
            });
        }
        Err("the JVM has closed the connection".to_owned())
    }
}

fn encode(call: &Call) -> String {
    let with_offsets = |name: &str, offsets: &Offsets| {
        offsets.iter().fold(name.to_owned(), |line, (key, offset)| format!("{line} {key} {offset}"))
    };
    match call {
        Call::Assign => "assign".to_owned(),
        Call::Subscribe => "subscribe".to_owned(),
        Call::Send(key, value) => format!("send {key} {value}"),
        Call::AwaitSend => "await-send".to_owned(),
        Call::Poll => "poll".to_owned(),
        Call::Seek(offsets) => with_offsets("seek", offsets),
        Call::CommitOffsets(offsets) => with_offsets("commit-offsets", offsets),
        Call::FetchOffsets => "fetch-offsets".to_owned(),
        Call::InitTransactions => "init".to_owned(),
        Call::Begin => "begin".to_owned(),
        Call::SendOffsets(offsets) => with_offsets("send-offsets", offsets),
        Call::Commit => "commit".to_owned(),
        Call::Abort => "abort".to_owned(),
    }
}

fn number<T: FromStr>(word: &str) -> T {
    word.parse().unwrap_or_else(|_| panic!("HistoryClient printed {word:?} instead of a number"))
}
