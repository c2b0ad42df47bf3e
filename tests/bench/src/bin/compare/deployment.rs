//! One or three running nodes of a contestant.

use std::any::Any;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bench::workload::Brokers;
use rustix::process::{Pid, Signal, kill_process};
use tests::barnabas::Node;
use tests::cluster::{NODES, configured, wait_until};
use tests::kafka::{Kafka, ThreeKafkas};
use tests::load::measure::{child_of, cpu_seconds, resident_mb};
use tests::load::produce::{self, Load, LoadTotals};
use tests::load::{batches, topic};
use tests::ports::free_port;
use tests::relay::Relay;
use tests::secured::Secured;
use tests::stub_broker::StubBroker;

/// Removes the files of a deleted topic before the kernel writes them back during a later measurement. Kafka
/// would otherwise also remove none in its first 30 s.
const PROMPT_DELETION: &[(&str, &str)] =
    &[("log.segment.delete.delay.ms", "100"), ("log.initial.task.delay.ms", "100")];

/// The command prefixes of three nodes that are started directly.
const NO_RUNNERS: [&[&str]; 3] = [&[]; 3];

/// The interval in which [`Deployment::wait_until_quiet`] samples the CPU usage. It is longer than the deletion delay.
const QUIET_INTERVAL: Duration = Duration::from_millis(150);

/// The wall time of some work and the CPU time that all nodes used for it, in seconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    pub(crate) wall: f64,
    pub(crate) cpu: f64,
}

/// Running nodes. Dropping the deployment kills them and deletes their data.
#[derive(Debug)]
pub(crate) struct Deployment {
    /// The broker binary, or `None` for Kafka.
    pub(crate) binary: Option<PathBuf>,
    /// The plaintext address of each node, ordered by node ID from 1.
    pub(crate) addresses: Vec<String>,
    /// The relay in front of each node's inter-broker listener, if the nodes are in separate zones.
    pub(crate) relays: Vec<Relay>,
    /// The address of the `SASL_SSL` listener, if the node has one.
    secured_address: Option<String>,
    /// The stub in front of each node, if the clients write to stubs.
    pub(crate) stubs: Vec<StubBroker>,
    pids: Vec<u32>,
    log_dirs: Vec<PathBuf>,
    /// The handles of the processes and their directories.
    _handles: Box<dyn Any>,
}

impl Deployment {
    /// Starts one node of this binary, or of Kafka. In the values of `properties`, `{address}` stands for the client
    /// address and `{quorum}` for the controller address.
    pub(crate) fn one_node(binary: Option<&Path>, properties: &[(&str, &str)]) -> Self {
        Self::one_node_run_by(&[], binary, properties)
    }

    /// Like [`Deployment::one_node`], with a command prefix that must exec the broker.
    pub(crate) fn one_node_run_by(
        runner: &[&str],
        binary: Option<&Path>,
        properties: &[(&str, &str)],
    ) -> Self {
        let log_dir = properties
            .iter()
            .find(|(key, _)| *key == "log.dirs")
            .map(|(_, path)| PathBuf::from(*path));
        let properties = [PROMPT_DELETION, properties].concat();
        let Some(binary) = binary else {
            let kafka = Kafka::start_like_production(&properties, runner);
            let addresses = vec![kafka.bootstrap()];
            let pids = vec![child_of(kafka.pid())];
            let log_dirs = vec![log_dir.unwrap_or_else(|| kafka.data())];
            return Self::new(None, addresses, pids, log_dirs, Box::new(kafka));
        };
        let mut node = Node::new().run_by(runner);
        set_all(&mut node, &format!("127.0.0.1:{}", free_port()), &properties);
        let log_dirs = vec![log_dir.unwrap_or_else(|| node.data())];
        Self::start(binary, vec![node], log_dirs)
    }

    /// Starts one node that has a `SASL_SSL` listener for the clients, and a plaintext one for creating topics.
    pub(crate) fn one_secured_node(binary: Option<&Path>, secured: &Secured) -> Self {
        let address = format!("127.0.0.1:{}", free_port());
        let listeners =
            format!("PLAINTEXT://{{address}},SASL_SSL://{address},CONTROLLER://{{quorum}}");
        let mut properties = secured.properties();
        properties.extend([
            ("process.roles", "broker,controller"),
            ("listeners", listeners.as_str()),
            (
                "listener.security.protocol.map",
                "PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT",
            ),
            ("inter.broker.listener.name", "PLAINTEXT"),
        ]);
        let mut node = Self::one_node(binary, &properties);
        node.secured_address = Some(address);
        node
    }

    /// Starts three nodes of this binary, or of Kafka, with `min.insync.replicas=2`.
    pub(crate) fn three_nodes(binary: Option<&Path>) -> Self {
        Self::three_nodes_with(binary, &[])
    }

    /// Like [`Deployment::three_nodes`], with additional broker configs.
    pub(crate) fn three_nodes_with(binary: Option<&Path>, properties: &[(&str, &str)]) -> Self {
        Self::three_nodes_run_by(NO_RUNNERS, binary, [properties; 3])
    }

    /// Starts one or three stubs, each in front of a node. The CPU time is that of this process, which runs the stubs.
    pub(crate) fn stubs(binary: Option<&Path>, count: usize) -> Self {
        let start = |_| {
            let internal = format!("127.0.0.1:{}", free_port());
            let listeners =
                format!("PLAINTEXT://{{address}},STUB://{internal},CONTROLLER://{{quorum}}");
            let stub = StubBroker::start(internal);
            let advertised = format!("PLAINTEXT://{{address}},STUB://{}", stub.address());
            (stub, [listeners, advertised])
        };
        let (stubs, listeners): (Vec<_>, Vec<_>) = (0..count).map(start).unzip();
        let properties = listeners.iter().map(|[listeners, advertised]| {
            [
                ("process.roles", "broker,controller"),
                ("listeners", listeners.as_str()),
                ("advertised.listeners", advertised.as_str()),
                (
                    "listener.security.protocol.map",
                    "PLAINTEXT:PLAINTEXT,STUB:PLAINTEXT,CONTROLLER:PLAINTEXT",
                ),
                ("controller.listener.names", "CONTROLLER"),
                ("inter.broker.listener.name", "PLAINTEXT"),
            ]
        });
        let mut nodes = match &properties.collect::<Vec<_>>()[..] {
            [only] => Self::one_node(binary, only),
            [first, second, third] => {
                Self::three_nodes_run_by(NO_RUNNERS, binary, [first, second, third])
            }
            _ => panic!("expected 1 or 3 stubs, but the count is {count}"),
        };
        nodes.stubs = stubs;
        nodes.pids = vec![std::process::id()];
        nodes
    }

    /// Like [`Deployment::three_nodes`], but the brokers reach each other through relays. Clients and controllers
    /// connect directly, and no node fsyncs.
    pub(crate) fn three_zones(binary: Option<&Path>) -> Self {
        let zones = NODES.map(|_| {
            let internal = format!("127.0.0.1:{}", free_port());
            let listeners =
                format!("PLAINTEXT://{{address}},BROKER://{internal},CONTROLLER://{{quorum}}");
            let relay = Relay::start(internal);
            let advertised = format!("PLAINTEXT://{{address}},BROKER://{}", relay.address());
            (relay, listeners, advertised)
        });
        let properties = zones.each_ref().map(|(_, listeners, advertised)| {
            [
                ("listeners", listeners.as_str()),
                ("advertised.listeners", advertised.as_str()),
                (
                    "listener.security.protocol.map",
                    "PLAINTEXT:PLAINTEXT,BROKER:PLAINTEXT,CONTROLLER:PLAINTEXT",
                ),
                ("inter.broker.listener.name", "BROKER"),
                ("barnabas.durability", "kafka"),
            ]
        });
        let mut nodes =
            Self::three_nodes_run_by(NO_RUNNERS, binary, properties.each_ref().map(|own| &own[..]));
        nodes.relays = zones.map(|(relay, ..)| relay).into();
        nodes
    }

    /// Like [`Deployment::three_nodes`], with a command prefix and additional broker configs for each node.
    pub(crate) fn three_nodes_run_by(
        runners: [&[&str]; 3],
        binary: Option<&Path>,
        properties: [&[(&str, &str)]; 3],
    ) -> Self {
        let properties = properties.map(|own| [PROMPT_DELETION, own].concat());
        let Some(binary) = binary else {
            let kafkas = ThreeKafkas::start_each(properties.each_ref().map(Vec::as_slice), runners);
            let addresses = kafkas.nodes().iter().map(Kafka::bootstrap).collect();
            let pids = kafkas.nodes().iter().map(|node| child_of(node.pid())).collect();
            let log_dirs = kafkas.nodes().iter().map(Kafka::data).collect();
            return Self::new(None, addresses, pids, log_dirs, Box::new(kafkas));
        };
        // `Cluster` is not used, because its adjustable clock makes every read of the time more expensive.
        let controllers = NODES.map(|_| format!("127.0.0.1:{}", free_port()));
        let mut nodes = NODES
            .map(|id| configured(Node::new().run_by(runners[id as usize - 1]), id, &controllers));
        for ((node, quorum), own) in nodes.iter_mut().zip(&controllers).zip(&properties) {
            set_all(node, quorum, own);
        }
        let log_dirs = nodes.iter().map(Node::data).collect();
        Self::start(binary, nodes.into(), log_dirs)
    }

    fn start(binary: &Path, nodes: Vec<Node>, log_dirs: Vec<PathBuf>) -> Self {
        let nodes: Vec<Node> = nodes.into_iter().map(|node| node.with_binary(binary)).collect();
        let mut brokers: Vec<_> = nodes.iter().map(Node::launch).collect();
        for broker in &mut brokers {
            let _ = broker.process().wait_for_line("Kafka Server started");
        }
        let addresses = nodes.iter().map(Node::bootstrap).collect();
        let pids = brokers.iter_mut().map(|broker| broker.process().pid()).collect();
        Self::new(Some(binary.to_owned()), addresses, pids, log_dirs, Box::new((brokers, nodes)))
    }

    fn new(
        binary: Option<PathBuf>,
        addresses: Vec<String>,
        pids: Vec<u32>,
        log_dirs: Vec<PathBuf>,
        handles: Box<dyn Any>,
    ) -> Self {
        let (relays, secured_address, stubs) = Default::default();
        Self {
            binary,
            addresses,
            relays,
            secured_address,
            stubs,
            pids,
            log_dirs,
            _handles: handles,
        }
    }

    pub(crate) fn brokers(&self) -> Brokers<'_> {
        Brokers { addresses: &self.addresses, pids: &self.pids, log_dirs: &self.log_dirs }
    }

    /// Returns the address of the first node, which leads partition 0 of every topic.
    pub(crate) fn address(&self) -> &str {
        &self.addresses[0]
    }

    /// Returns the bootstrap address for the clients that are measured.
    pub(crate) fn client_address(&self) -> &str {
        let stub = self.stubs.first().map(StubBroker::address);
        stub.or(self.secured_address.as_deref()).unwrap_or(self.address())
    }

    /// Creates a topic with a replica on every node. The nodes lead the partitions in turn.
    pub(crate) fn create_empty(&self, topic: &str, partitions: usize) {
        self.create_empty_with(topic, partitions, &[]);
    }

    /// Like [`Deployment::create_empty`], with topic configs.
    pub(crate) fn create_empty_with(
        &self,
        topic: &str,
        partitions: usize,
        configs: &[(&str, &str)],
    ) {
        let nodes: Vec<(i32, String)> = (1..).zip(self.addresses.iter().cloned()).collect();
        topic::create_replicated_with(&nodes, topic, partitions, configs);
    }

    /// Creates a topic and writes to each partition, so that its files exist and its followers are fetching.
    pub(crate) fn create(&self, topic: &str, partitions: usize) {
        self.create_empty(topic, partitions);
        let connections = self.addresses.len().min(partitions);
        let requests = partitions.div_ceil(connections);
        let in_flight = requests;
        let record_size = 1;
        let records = 1;
        let acks = -1;
        let load =
            Load { connections, in_flight, partitions, record_size, records, acks, requests };
        self.produce(topic, load, Duration::MAX);
    }

    /// Deletes a topic, and waits until its files are removed.
    pub(crate) fn delete(&self, topic: &str) {
        topic::delete(self.address(), topic);
        let prefix = format!("{topic}-");
        let has_files = |log_dir: &PathBuf| {
            let entries = std::fs::read_dir(log_dir).expect("the log directory exists");
            entries.flatten().any(|entry| entry.file_name().to_string_lossy().starts_with(&prefix))
        };
        wait_until("the topic's files are removed", || {
            (!self.log_dirs.iter().any(has_files)).then_some(())
        });
    }

    /// Runs a load with uncompressed batches for at most `duration`.
    pub(crate) fn produce(
        &self,
        topic: &str,
        load: Load,
        duration: Duration,
    ) -> (LoadTotals, Usage) {
        let batch = batches::plain(load.records, load.record_size);
        self.timed(|| produce::run_for(&self.addresses, topic, load, &batch, duration))
    }

    pub(crate) fn timed<T>(&self, work: impl FnOnce() -> T) -> (T, Usage) {
        let cpu = || self.pids.iter().copied().map(cpu_seconds).sum::<f64>();
        let before = cpu();
        let started = Instant::now();
        let result = work();
        (result, Usage { wall: started.elapsed().as_secs_f64(), cpu: cpu() - before })
    }

    /// Runs `work`, and also returns the share of the nodes' CPU time that the JVM's compiler threads used meanwhile.
    pub(crate) fn with_compiler_share<T>(&self, work: impl FnOnce() -> T) -> (T, f64) {
        let totals = || {
            [compiler_cpu_seconds, cpu_seconds]
                .map(|measure| self.pids.iter().copied().map(measure).sum::<f64>())
        };
        let before = totals();
        let result = work();
        let after = totals();
        (result, (after[0] - before[0]) / (after[1] - before[1]))
    }

    /// Waits until the nodes use less than a third of a core, but at most for `timeout`.
    pub(crate) fn wait_until_quiet(&self, timeout: Duration) {
        let started = Instant::now();
        loop {
            let ((), usage) = self.timed(|| std::thread::sleep(QUIET_INTERVAL));
            if usage.cpu < usage.wall / 3.0 || started.elapsed() >= timeout {
                return;
            }
        }
    }

    /// Returns the total RSS of the nodes in MB.
    pub(crate) fn resident_mb(&self) -> f64 {
        self.pids.iter().copied().map(resident_mb).sum()
    }
}

impl Drop for Deployment {
    /// Kills the JVMs, whose handles refer only to their wrapper shells.
    fn drop(&mut self) {
        if self.binary.is_none() {
            for pid in self.pids.iter().filter_map(|pid| Pid::from_raw(pid.cast_signed())) {
                let _ = kill_process(pid, Signal::KILL);
            }
        }
    }
}

fn set_all(node: &mut Node, quorum: &str, properties: &[(&str, &str)]) {
    let address = node.bootstrap();
    for (key, value) in properties {
        node.set(key, &value.replace("{address}", &address).replace("{quorum}", quorum));
    }
}

/// Returns the CPU seconds that the JIT compiler threads of a JVM have used.
pub(crate) fn compiler_cpu_seconds(pid: u32) -> f64 {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).expect("the process runs");
    let nanoseconds = threads.flatten().filter_map(|thread| {
        let read = |file| std::fs::read_to_string(thread.path().join(file)).ok();
        read("comm").filter(|name| name.contains("CompilerThre"))?;
        read("schedstat")?.split_whitespace().next()?.parse::<f64>().ok()
    });
    nanoseconds.sum::<f64>() / 1e9
}
