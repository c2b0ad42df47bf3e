//! A Kafka Connect worker with exactly-once source connectors, and its REST API.

use std::fs::OpenOptions;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::cluster::wait_until;
use crate::environment::kafka_tools;
use crate::java::{jvm, temporary_files_in};
use crate::ports::free_port;
use crate::process::Process;

/// The config of a distributed worker that takes over immediately from a dead one.
const PROPERTIES: &str = "group.id=connect\n\
exactly.once.source.support=enabled\n\
config.storage.topic=connect-configs\n\
offset.storage.topic=connect-offsets\n\
status.storage.topic=connect-status\n\
config.storage.replication.factor=-1\n\
offset.storage.replication.factor=-1\n\
status.storage.replication.factor=-1\n\
key.converter=org.apache.kafka.connect.storage.StringConverter\n\
value.converter=org.apache.kafka.connect.storage.StringConverter\n\
plugin.discovery=only_scan\n\
session.timeout.ms=6000\n\
scheduled.rebalance.max.delay.ms=0\n";

/// A worker that can be killed and restarted, with a file that its connector copies to a topic.
#[derive(Debug)]
pub struct Connect {
    directory: PathBuf,
    address: String,
}

impl Connect {
    /// Writes the worker's config to `directory`.
    ///
    /// # Panics
    /// If it cannot be written.
    #[must_use]
    pub fn new(bootstrap: &str, directory: &Path) -> Self {
        let address = format!("127.0.0.1:{}", free_port());
        let addresses = format!("bootstrap.servers={bootstrap}\nlisteners=http://{address}\n");
        std::fs::write(directory.join("worker.properties"), addresses + PROPERTIES)
            .expect("failed to write worker.properties");
        Self { directory: directory.to_owned(), address }
    }

    /// Starts the worker.
    #[must_use]
    pub fn start(&self) -> Process {
        let mut java = Command::new("java");
        java.arg(temporary_files_in(&self.directory));
        java.args(jvm(&kafka_tools())).arg("org.apache.kafka.connect.cli.ConnectDistributed");
        Process::start("connect", java.arg(self.directory.join("worker.properties")))
    }

    fn file(&self) -> PathBuf {
        self.directory.join("lines")
    }

    /// Appends these numbers to the source file, one per line.
    ///
    /// # Panics
    /// If the file cannot be written.
    pub fn append(&self, numbers: Range<usize>) {
        let lines: String = numbers.map(|number| format!("{number}\n")).collect();
        let file = OpenOptions::new().create(true).append(true).open(self.file());
        file.and_then(|mut file| file.write_all(lines.as_bytes()))
            .expect("failed to append to the file");
    }

    /// Creates a connector that copies the file to a topic, once the worker is ready.
    ///
    /// The connector commits at the interval of its transaction timeout, as it does by default, so a transaction
    /// that begins right after the previous one is committed late.
    pub fn copy_file_to(&self, topic: &str) {
        let config = format!(
            r#"{{"connector.class":"org.apache.kafka.connect.file.FileStreamSourceConnector",
            "file":"{}","topic":"{topic}","exactly.once.support":"required",
            "transaction.boundary":"interval","transaction.boundary.interval.ms":"500",
            "producer.override.transaction.timeout.ms":"500"}}"#,
            self.file().display()
        );
        wait_until("the worker accepts the connector", || {
            let response = self.put("/connectors/file/config", &config)?;
            response.starts_with("HTTP/1.1 201").then_some(())
        });
    }

    fn put(&self, path: &str, body: &str) -> Option<String> {
        let mut stream = TcpStream::connect(&self.address).ok()?;
        let host = &self.address;
        let length = body.len();
        let head = format!("PUT {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n");
        let head =
            head + &format!("Content-Type: application/json\r\nContent-Length: {length}\r\n");
        stream.write_all(format!("{head}\r\n{body}").as_bytes()).ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).ok()?;
        Some(response)
    }
}
