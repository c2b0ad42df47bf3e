//! Three Barnabas nodes that form one cluster, each of which can be killed, frozen or wiped, and cut off
//! from the others if they have a [`Network`].
//!
//! What a test waits for, it asks the nodes themselves by Kafka's protocol. Nothing tells a client
//! when a leader moves or a replica has caught up, so [`wait_until`] asks again.

mod view;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::barnabas::{Barnabas, Node};
use crate::clock::Clock;
use crate::network::{self, Network};
use crate::ports::free_port;
use crate::process::PATIENCE;
use crate::secured::Access;

/// The ids of the nodes.
pub const NODES: [i32; 3] = [1, 2, 3];

/// The broker key that sets how long a stopping broker redirects its clients.
pub const REDIRECT_KEY: &str = "barnabas.shutdown.redirect.ms";

/// Between two questions of the same kind, so that asking is no load.
const PAUSE: Duration = Duration::from_millis(10);

/// How much of each node's log a failed test prints.
const LINES_PRINTED: usize = 80;

/// Asks until there is an answer.
///
/// # Panics
/// When none comes in time; `what` says what was awaited.
pub fn wait_until<T>(what: &str, mut answer: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(found) = answer() {
            return found;
        }
        assert!(Instant::now() < deadline, "{what}: not within {PATIENCE:?}");
        std::thread::sleep(PAUSE);
    }
}

/// One node, and its process while it has one.
#[derive(Debug)]
struct Member {
    node: Node,
    /// Where the other nodes meet it.
    controller: String,
    clock: Clock,
    broker: Option<Barnabas>,
    /// What its earlier processes said last.
    said: String,
}

/// Three nodes, each with a data directory of its own.
#[derive(Debug)]
pub struct Cluster {
    members: Vec<Member>,
    network: Option<Network>,
    /// How the harness gets in, where the nodes are secured.
    access: Option<Access>,
}

impl Cluster {
    /// Three fresh nodes that do not run yet, with the configuration that people write for three
    /// nodes and these keys besides.
    #[must_use]
    pub fn new(properties: &[(&str, &str)]) -> Self {
        Self::on(None, properties)
    }

    /// The same on a network of its own, if there is one. In values, `{address}` is where a node serves
    /// clients, `{quorum}` where it meets the others.
    #[must_use]
    pub fn on(network: Option<Network>, properties: &[(&str, &str)]) -> Self {
        let address = |id: i32| {
            let host = network.as_ref().map_or("127.0.0.1".to_owned(), |_| network::host(id));
            format!("{host}:{}", free_port())
        };
        let controllers = NODES.map(address);
        let member = |id: i32| {
            let clock = Clock::new();
            let mut runner = network.as_ref().map_or_else(Vec::new, |network| network.runner(id));
            runner.extend(clock.runner());
            let runner: Vec<&str> = runner.iter().map(String::as_str).collect();
            let node = configured(Node::new().at(&address(id)).run_by(&runner), id, &controllers);
            let controller = controllers[index(id)].clone();
            let serves = node.bootstrap();
            let node = properties.iter().fold(node, |node, (key, value)| {
                node.with(
                    key,
                    &value.replace("{address}", &serves).replace("{quorum}", &controller),
                )
            });
            Member { node, controller, clock, broker: None, said: String::new() }
        };
        let members = NODES.map(member).into();
        Self { members, network, access: None }
    }

    /// Has the harness log in when it asks the nodes something.
    #[must_use]
    pub fn asked_by(mut self, access: Access) -> Self {
        self.access = Some(access);
        self
    }

    /// Three fresh nodes that serve.
    #[must_use]
    pub fn start(properties: &[(&str, &str)]) -> Self {
        let mut cluster = Self::new(properties);
        cluster.start_all();
        cluster
    }

    /// The addresses of all nodes, for clients.
    #[must_use]
    pub fn bootstrap(&self) -> String {
        NODES.map(|id| self.bootstrap_of(id)).join(",")
    }

    /// The address of one node.
    #[must_use]
    pub fn bootstrap_of(&self, id: i32) -> String {
        self.member(id).node.bootstrap()
    }

    /// Where a node meets the others.
    #[must_use]
    pub fn controller_of(&self, id: i32) -> &str {
        &self.member(id).controller
    }

    /// Gives a node that never ran a disk of its own.
    pub fn move_to(&mut self, id: i32, disk: &Path) {
        self.members[index(id)].node.move_to(disk);
    }

    /// Sets one `server.properties` key of one node for its next start.
    pub fn configure(&mut self, id: i32, key: &str, value: &str) {
        self.members[index(id)].node.set(key, value);
    }

    /// The wall clock of a node.
    #[must_use]
    pub fn clock_of(&self, id: i32) -> &Clock {
        &self.member(id).clock
    }

    /// The configuration of a node that was started once.
    #[must_use]
    pub fn properties_of(&self, id: i32) -> PathBuf {
        self.member(id).node.properties_file()
    }

    fn member(&self, id: i32) -> &Member {
        &self.members[index(id)]
    }

    /// Starts all nodes that do not run, at once, and waits until they serve.
    pub fn start_all(&mut self) {
        let stopped: Vec<i32> =
            NODES.into_iter().filter(|id| self.member(*id).broker.is_none()).collect();
        for id in &stopped {
            self.launch(*id);
        }
        for id in &stopped {
            self.wait_until_serving(*id);
        }
    }

    /// Starts a node without waiting: alone it may have to wait for others.
    ///
    /// # Panics
    /// When it runs.
    pub fn launch(&mut self, id: i32) {
        let member = &mut self.members[index(id)];
        assert!(member.broker.is_none(), "node {id} is already running");
        member.broker = Some(member.node.launch());
    }

    /// Waits until a launched node says that it serves.
    pub fn wait_until_serving(&mut self, id: i32) {
        let _ = self.broker(id).process().wait_for_line("Kafka Server started");
    }

    /// The process of a running node.
    ///
    /// # Panics
    /// When the node does not run.
    pub fn broker(&mut self, id: i32) -> &mut Barnabas {
        let broker = self.members[index(id)].broker.as_mut();
        broker.unwrap_or_else(|| panic!("node {id} is not running"))
    }

    fn take(&mut self, id: i32) -> Barnabas {
        let _ = self.broker(id);
        self.members[index(id)].broker.take().expect("the node is running")
    }

    /// SIGKILL.
    pub fn kill(&mut self, id: i32) {
        let mut broker = self.take(id);
        broker.process().kill();
        self.members[index(id)].said = broker.process().output();
    }

    /// SIGTERM: a controlled shutdown that must succeed.
    pub fn stop(&mut self, id: i32) {
        self.stop_together(&[id]);
    }

    /// The same for several nodes at once, as when the machine goes down.
    ///
    /// # Panics
    /// When one does not end well.
    pub fn stop_together(&mut self, ids: &[i32]) {
        for id in ids {
            self.broker(*id).process().signal(Signal::TERM);
        }
        for id in ids {
            self.wait_until_stopped(*id);
        }
    }

    /// Waits until a node that has received SIGTERM exits.
    ///
    /// # Panics
    /// If its exit code is not 0.
    pub fn wait_until_stopped(&mut self, id: i32) {
        let mut broker = self.take(id);
        let status = broker.process().wait_for_end();
        self.members[index(id)].said = broker.process().output();
        assert!(status.success(), "the controlled shutdown of node {id} ended with {status}");
    }

    /// SIGSTOP: the node holds its connections and answers nothing.
    pub fn freeze(&mut self, id: i32) {
        self.broker(id).process().signal(Signal::STOP);
    }

    /// SIGCONT.
    pub fn thaw(&mut self, id: i32) {
        self.broker(id).process().signal(Signal::CONT);
    }

    /// Takes everything from a node that does not run: its next start finds an empty directory.
    ///
    /// # Panics
    /// When the node runs.
    pub fn wipe(&mut self, id: i32) {
        let member = self.member(id);
        assert!(member.broker.is_none(), "node {id} is running");
        std::fs::remove_dir_all(member.node.data()).expect("failed to remove the data directory");
    }

    /// Returns the log directory of a node.
    #[must_use]
    pub fn data_of(&self, id: i32) -> PathBuf {
        self.member(id).node.data()
    }

    /// Returns the working directory of a node. Its default log directory is `data` below it.
    #[must_use]
    pub fn directory_of(&self, id: i32) -> &Path {
        self.member(id).node.scratch()
    }

    /// Whether a node has a folder for the log of this partition.
    #[must_use]
    pub fn has_log(&self, id: i32, topic: &str, partition: i32) -> bool {
        self.member(id).node.data().join(format!("{topic}-{partition}")).exists()
    }

    /// The links between the nodes.
    ///
    /// # Panics
    /// When they have no network of their own.
    #[must_use]
    pub fn network(&self) -> &Network {
        self.network.as_ref().expect("the cluster has no network")
    }

    /// The nodes that have a process.
    pub fn running(&self) -> impl Iterator<Item = i32> {
        NODES.into_iter().filter(|id| self.member(*id).broker.is_some())
    }
}

impl Drop for Cluster {
    /// A failed test says what its nodes said.
    #[allow(clippy::print_stderr, reason = "the test harness shows it with the failure")]
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        for (id, member) in NODES.iter().zip(&mut self.members) {
            let now = member.broker.as_mut().map(|broker| broker.process().output());
            let state = if now.is_some() { "is running" } else { "is stopped" };
            let said = format!("{}{}", member.said, now.unwrap_or_default());
            let lines: Vec<&str> = said.lines().collect();
            let newest = &lines[lines.len().saturating_sub(LINES_PRINTED)..];
            eprintln!("--- node {id} {state}; its output:\n{}", newest.join("\n"));
        }
    }
}

/// The rack of a node: each has its own.
#[must_use]
pub fn rack(id: i32) -> String {
    format!("rack-{id}")
}

/// A node with the configuration that people write for one of three, which meet at these addresses.
#[must_use]
pub fn configured(node: Node, id: i32, controllers: &[String; 3]) -> Node {
    let listeners =
        format!("PLAINTEXT://{},CONTROLLER://{}", node.bootstrap(), controllers[index(id)]);
    let voters: Vec<String> =
        NODES.iter().zip(controllers).map(|(id, address)| format!("{id}@{address}")).collect();
    node.with("node.id", &id.to_string())
        .with("broker.rack", &rack(id))
        .with("process.roles", "broker,controller")
        .with("listeners", &listeners)
        .with("controller.listener.names", "CONTROLLER")
        .with("controller.quorum.voters", &voters.join(","))
        .with("default.replication.factor", "3")
        .with("min.insync.replicas", "2")
        .with("offsets.topic.replication.factor", "3")
        // Otherwise every stop with a connected client takes 3 s. Tests of the shutdown override this.
        .with(REDIRECT_KEY, "0")
}

fn index(id: i32) -> usize {
    NODES.iter().position(|node| *node == id).expect("an id of NODES")
}
