//! A cluster of Barnabas nodes, usually three. Each can be killed, frozen or wiped, and partitioned from the others if
//! the cluster has a [`Network`].
//!
//! Tests observe the cluster through the Kafka protocol. Clients are not notified of leader or ISR changes, so
//! [`wait_until`] polls.

mod view;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::barnabas::{Barnabas, Node, print_end_of_log};
use crate::clock::Clock;
use crate::disk::FsyncDelay;
use crate::kafka;
use crate::network::{self, Network};
use crate::ports::free_port;
use crate::process::TEST_TIMEOUT;
use crate::secured::Access;

/// The IDs of the nodes of a three-node cluster.
pub const NODES: [i32; 3] = [1, 2, 3];

/// The broker key that sets how long a stopping broker redirects its clients.
pub const REDIRECT_KEY: &str = "barnabas.shutdown.redirect.ms";

/// Interval between polls, to keep their load low.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Calls `poll` until it returns a value.
///
/// # Panics
/// On timeout. `condition` describes the awaited state in the message.
pub fn wait_until<T>(condition: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        if let Some(found) = poll() {
            return found;
        }
        assert!(Instant::now() < deadline, "{condition}: not within {TEST_TIMEOUT:?}");
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// A node, and its process while it runs.
#[derive(Debug)]
struct Member {
    node: Node,
    /// The address of its controller listener.
    controller: String,
    clock: Clock,
    broker: Option<Barnabas>,
    /// The output of its previous process.
    last_output: String,
}

/// Nodes with IDs from 1, each with a data directory of its own.
#[derive(Debug)]
pub struct Cluster {
    members: Vec<Member>,
    network: Option<Network>,
    /// The harness's credentials, if the nodes are secured.
    access: Option<Access>,
    /// The value of `--initial-controllers`, if the nodes run Apache Kafka.
    kafka_voters: Option<String>,
}

impl Cluster {
    /// Creates three stopped nodes with a typical three-node configuration plus `properties`.
    #[must_use]
    pub fn new(properties: &[(&str, &str)]) -> Self {
        Self::on(None, properties)
    }

    /// Like [`Cluster::new`], optionally on a separate network. In values, `{address}` stands for the node's client
    /// address and `{quorum}` for its controller address.
    #[must_use]
    pub fn on(network: Option<Network>, properties: &[(&str, &str)]) -> Self {
        Self::with_nodes(NODES.len(), network, properties)
    }

    /// Like [`Cluster::on`], with `count` nodes that are all voters. Topics still have three replicas.
    #[must_use]
    pub fn with_nodes(count: usize, network: Option<Network>, properties: &[(&str, &str)]) -> Self {
        let address = |id: i32| {
            let host = network.as_ref().map_or("127.0.0.1".to_owned(), |_| network::host(id));
            format!("{host}:{}", free_port())
        };
        let controllers: Vec<String> = (1..).take(count).map(address).collect();
        let member = |id: i32| {
            let clock = Clock::new();
            let mut runner = network.as_ref().map_or_else(Vec::new, |network| network.runner(id));
            runner.extend(clock.runner());
            let runner: Vec<&str> = runner.iter().map(String::as_str).collect();
            let node = configured(Node::new().at(&address(id)).run_by(&runner), id, &controllers);
            let controller = controllers[index(id)].clone();
            let client_address = node.bootstrap();
            let node = properties.iter().fold(node, |node, (key, value)| {
                node.with(
                    key,
                    &value.replace("{address}", &client_address).replace("{quorum}", &controller),
                )
            });
            Member { node, controller, clock, broker: None, last_output: String::new() }
        };
        let members = (1..).take(count).map(member).collect();
        Self { members, network, access: None, kafka_voters: None }
    }

    /// Makes the harness authenticate its own requests with `access`.
    #[must_use]
    pub fn with_access(mut self, access: Access) -> Self {
        self.access = Some(access);
        self
    }

    /// Makes nodes that have never run start Apache Kafka instead of Barnabas, with a dynamic quorum (KIP-853). After
    /// [`Cluster::wipe`], such a node is an observer until the test replaces its voter.
    pub fn use_kafka(&mut self) {
        let controllers: Vec<String> =
            self.members.iter().map(|member| member.controller.clone()).collect();
        for member in &mut self.members {
            // By default, Kafka exits if it finds no quorum within a minute of its startup.
            member.node.set("initial.broker.registration.timeout.ms", "600000");
            member.node.set("controller.quorum.voters", "");
            member.node.set("controller.quorum.bootstrap.servers", &controllers.join(","));
        }
        self.kafka_voters = Some(kafka::member::initial_controllers(&controllers));
    }

    /// Returns whether the nodes run Apache Kafka.
    #[must_use]
    pub fn is_kafka(&self) -> bool {
        self.kafka_voters.is_some()
    }

    /// Creates and starts three nodes.
    #[must_use]
    pub fn start(properties: &[(&str, &str)]) -> Self {
        let mut cluster = Self::new(properties);
        cluster.start_all();
        cluster
    }

    /// Returns the IDs of all nodes, in ascending order.
    #[must_use]
    pub fn nodes(&self) -> Vec<i32> {
        (1..).take(self.members.len()).collect()
    }

    /// Returns the client addresses of all nodes.
    #[must_use]
    pub fn bootstrap(&self) -> String {
        self.members.iter().map(|member| member.node.bootstrap()).collect::<Vec<_>>().join(",")
    }

    /// Returns the client address of one node.
    #[must_use]
    pub fn bootstrap_of(&self, id: i32) -> String {
        self.member(id).node.bootstrap()
    }

    /// Returns the address of a node's controller listener.
    #[must_use]
    pub fn controller_of(&self, id: i32) -> &str {
        &self.member(id).controller
    }

    /// Puts the data of a node that has never run on its own disk.
    pub fn move_to(&mut self, id: i32, disk: &Path) {
        self.members[index(id)].node.move_to(disk);
    }

    /// Sets a `server.properties` key for a node's next startup.
    pub fn configure(&mut self, id: i32, key: &str, value: &str) {
        self.members[index(id)].node.set(key, value);
    }

    /// Removes a `server.properties` key for a node's next startup.
    pub fn unset(&mut self, id: i32, key: &str) {
        self.members[index(id)].node.unset(key);
    }

    /// Selects the binary for a node's next startup.
    pub fn set_binary(&mut self, id: i32, binary: &Path) {
        self.members[index(id)].node.set_binary(binary);
    }

    /// Applies `delay` to a node's fsyncs from its next startup on. The node then has neither its own clock nor a network.
    pub fn delay_fsyncs(&mut self, id: i32, delay: &FsyncDelay) {
        self.members[index(id)].node.set_runner(&delay.runner().each_ref().map(String::as_str));
    }

    /// Returns the wall clock of a node.
    #[must_use]
    pub fn clock_of(&self, id: i32) -> &Clock {
        &self.member(id).clock
    }

    /// Returns the properties file of a node that has been started at least once.
    #[must_use]
    pub fn properties_of(&self, id: i32) -> PathBuf {
        self.member(id).node.properties_file()
    }

    fn member(&self, id: i32) -> &Member {
        &self.members[index(id)]
    }

    /// Starts all stopped nodes concurrently and waits until they are ready.
    pub fn start_all(&mut self) {
        let stopped: Vec<i32> =
            self.nodes().into_iter().filter(|id| self.member(*id).broker.is_none()).collect();
        for id in &stopped {
            self.launch(*id);
        }
        for id in &stopped {
            self.wait_until_serving(*id);
        }
    }

    /// Starts a node without waiting, because it may need other nodes to become ready.
    ///
    /// # Panics
    /// If the node is already running.
    pub fn launch(&mut self, id: i32) {
        let member = &mut self.members[index(id)];
        assert!(member.broker.is_none(), "node {id} is already running");
        member.broker = Some(match &self.kafka_voters {
            Some(voters) => kafka::member::launch(&member.node, voters),
            None => member.node.launch(),
        });
    }

    /// Waits until a launched node logs that it has started.
    pub fn wait_until_serving(&mut self, id: i32) {
        let _ = self.broker(id).process().wait_for_line("Kafka Server started");
    }

    /// Returns the process of a running node.
    ///
    /// # Panics
    /// If the node is not running.
    pub fn broker(&mut self, id: i32) -> &mut Barnabas {
        let broker = self.members[index(id)].broker.as_mut();
        broker.unwrap_or_else(|| panic!("node {id} is not running"))
    }

    fn take(&mut self, id: i32) -> Barnabas {
        let _ = self.broker(id);
        self.members[index(id)].broker.take().expect("the node is running")
    }

    /// Kills a node with SIGKILL.
    pub fn kill(&mut self, id: i32) {
        let mut broker = self.take(id);
        broker.process().kill();
        self.members[index(id)].last_output = broker.process().output();
    }

    /// Stops a node with SIGTERM. The controlled shutdown must succeed.
    pub fn stop(&mut self, id: i32) {
        self.stop_together(&[id]);
    }

    /// Stops several nodes at once, as when their machine shuts down.
    ///
    /// # Panics
    /// If a node exits with an error.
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
    /// If its exit code is not that of a controlled shutdown.
    pub fn wait_until_stopped(&mut self, id: i32) {
        let mut broker = self.take(id);
        let status = broker.process().wait_for_end();
        self.members[index(id)].last_output = broker.process().output();
        let expected = if self.is_kafka() { kafka::member::SIGTERM_EXIT_CODE } else { 0 };
        assert!(
            status.code() == Some(expected),
            "the controlled shutdown of node {id} ended with {status}"
        );
    }

    /// Freezes a node with SIGSTOP. Its connections stay open, but it does not respond.
    pub fn freeze(&mut self, id: i32) {
        self.broker(id).process().signal(Signal::STOP);
    }

    /// Resumes a frozen node with SIGCONT.
    pub fn thaw(&mut self, id: i32) {
        self.broker(id).process().signal(Signal::CONT);
    }

    /// Deletes the data directory of a stopped node.
    ///
    /// # Panics
    /// If the node is running.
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

    /// Returns whether a node has a directory for this partition.
    #[must_use]
    pub fn has_log(&self, id: i32, topic: &str, partition: i32) -> bool {
        self.member(id).node.data().join(format!("{topic}-{partition}")).exists()
    }

    /// Returns the network between the nodes.
    ///
    /// # Panics
    /// If the cluster was created without one.
    #[must_use]
    pub fn network(&self) -> &Network {
        self.network.as_ref().expect("the cluster has no network")
    }

    /// Returns the IDs of the running nodes.
    pub fn running(&self) -> impl Iterator<Item = i32> {
        self.nodes().into_iter().filter(|id| self.member(*id).broker.is_some())
    }
}

impl Drop for Cluster {
    /// Prints the end of each node's log if the test has failed.
    #[allow(clippy::print_stderr, reason = "the test harness shows it with the failure")]
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        for (id, member) in (1..).zip(&mut self.members) {
            let state = if member.broker.is_some() { "is running" } else { "is stopped" };
            eprintln!("=== node {id} {state}");
            print_end_of_log("its previous process", &member.last_output);
            drop(member.broker.take());
        }
    }
}

/// Returns the rack of a node. Each node has its own.
#[must_use]
pub fn rack(id: i32) -> String {
    format!("rack-{id}")
}

/// Applies a typical configuration for one of the nodes with these controller addresses.
#[must_use]
pub fn configured(node: Node, id: i32, controllers: &[String]) -> Node {
    let listeners =
        format!("PLAINTEXT://{},CONTROLLER://{}", node.bootstrap(), controllers[index(id)]);
    let voters: Vec<String> =
        (1..).zip(controllers).map(|(id, address)| format!("{id}@{address}")).collect();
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
    usize::try_from(id - 1).expect("node IDs start at 1")
}
