//! Runs the groups with default clients. Consecutive groups share the JVMs of Kafka and of the clients.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;
use std::time::{Duration, Instant};

use bench::clients::{Clients, JavaClients, LibrdkafkaClients, Produced, VALUE_BYTES};
use tests::cluster::rack;
use tests::disk::{DiskLimits, FsyncDelay, SlowDisk};
use tests::load::latency::of_plain_fsyncs;
use tests::load::measure::{disk_writes, median, quantile};
use tests::relay::Relay;
use tests::secured::Secured;
use tests::stub_broker::StubBroker;
use tests::tool::output_of;

use super::Variant::{
    self, Delayed, Flush, FollowerFetching, Limit, NoFsync, OneNode, Slow, SlowFlush, SlowReplica,
    Stub, Untuned,
};
use super::{
    COMPILER_SHARE, CPU_PER_RECORD, DISK_BYTES, DISK_WRITES, END_TO_END, Library, Load,
    P99_OVER_TIME, P999, ROUND_TRIP, SECONDS, Setup, Suite, UNTHROTTLED, WINDOW_LIMIT,
    WRITTEN_BACK, background,
};
use crate::deployment::{Deployment, compiler_cpu_seconds};
use crate::results::Contestant;
use crate::run::{COMPILER_SHARE_MAX, Run};
use crate::scenarios::{MB_PER_SECOND, P50, P99, Samples};

const FSYNC_DELAY: Duration = Duration::from_millis(2);
const SLOW_REPLICA_DELAY: Duration = Duration::from_millis(50);
const NO_DELAYS: [Duration; 3] = [Duration::ZERO; 3];

/// The time for which plain fsyncs are measured, to find the delay of the stubs.
const PROBE_DURATION: Duration = Duration::from_millis(200);

const ZONE_ROUND_TRIP: Duration = Duration::from_millis(2);

/// The Java producer has at most five batches of a partition in flight, and a batch of 16 KiB holds 15 records.
const WINDOW_RECORDS: usize = 5 * 15;

const RACK_AWARE: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// The throughput and the IOPS are the baseline of an Amazon EBS gp3 volume.
const CLOUD_LIMITS: DiskLimits =
    DiskLimits { bytes_per_second: 125_000_000, iops: 3000, flush_latency: FSYNC_DELAY };
const CLOUD_MEBIBYTES: u64 = 12 << 10;

/// One partition causes the most requests, and many partitions cause the most batches.
const WARM_UP_LOADS: [Load; 2] = [UNTHROTTLED[0], UNTHROTTLED[2]];

/// A long round takes this many times as long as all rounds of another load, so 180 s by default.
const LONG_ROUND_FACTOR: u32 = 6;
/// A long round starts with this fraction (1/n) of its duration, which is not measured.
const LEAD_IN_DIVISOR: u32 = 12;

/// The processes and the disk that outlive a group. The disk is declared last, so that it is dropped after its users.
#[derive(Default)]
pub(crate) struct Session {
    java: Option<JavaClients>,
    librdkafka: LibrdkafkaClients,
    setup: Option<Setup>,
    kafka: Option<Rc<Deployment>>,
    secured: Option<Secured>,
    topics: usize,
    /// The delay of each node. A single node has the first.
    fsync_delays: [FsyncDelay; 3],
    cloud_disk: Option<SlowDisk>,
}

/// A configuration of a broker, and the clients that use it.
struct Entrant {
    contestant: Contestant,
    variant: Variant,
    nodes: Rc<Deployment>,
    library: Library,
}

/// The result of running the clients once.
struct Pass {
    produced: Produced,
    /// The time from the last acknowledgement until the consumer had read all records.
    lag_seconds: f64,
    /// The brokers' CPU time per record, including their JIT compilers.
    cpu_micros: f64,
    compiler_share: f64,
    /// The average number of cores that the JIT compilers of the clients used.
    client_compiler_cores: f64,
    /// The mean time in seconds that the relays added to a round trip, if there are any.
    round_trip: Option<f64>,
    /// The milliseconds of each plain fsync during the pass, for the variant `Limit`.
    fsync_ms: Vec<f64>,
}

impl Session {
    pub(crate) fn measure(&mut self, run: &mut Run<'_>, library: Library, suite: &Suite) {
        if self.setup.replace(suite.setup) != Some(suite.setup) {
            self.kafka = None;
            self.secured = (suite.setup == Setup::Secured).then(|| Secured::new("SASL_SSL"));
            self.cloud_disk = match suite.setup {
                Setup::Cloud { mkfs } => Some(SlowDisk::formatted_by(CLOUD_MEBIBYTES, &[mkfs])),
                _ => None,
            };
        }
        run.table.notes.push(describe_disk(&self.directory()));
        let entrants = self.start_all(run, library, suite);
        assert!(!entrants.is_empty(), "no scenario key matches the filter");
        let mut time_for_repeats = self.warm_up_limit(run) / 2;
        for load in suite.loads {
            let rounds = run.options.rounds;
            let duration = run.options.client_duration;
            let long = (1, duration * rounds as u32 * LONG_ROUND_FACTOR);
            let (rounds, duration) = if load.is_long { long } else { (rounds, duration) };
            for round in 0..rounds {
                // Each entrant goes first in turn.
                for entrant in entrants.iter().cycle().skip(round).take(entrants.len()) {
                    let key = load.scenario_key(entrant.variant);
                    if !run.selects(&key) {
                        continue;
                    }
                    let (mut samples, mut share) = self.sample(entrant, load, duration);
                    while share > COMPILER_SHARE_MAX && time_for_repeats >= duration {
                        run.progress(&format!(
                            "{key} kafka: repeated, {share:.2} {COMPILER_SHARE}"
                        ));
                        time_for_repeats -= duration;
                        (samples, share) = self.sample(entrant, load, duration);
                    }
                    run.add(entrant.contestant, &key, &load.row_name(entrant.variant), &samples);
                }
            }
        }
    }

    fn start_all(&mut self, run: &mut Run<'_>, library: Library, suite: &Suite) -> Vec<Entrant> {
        let mut entrants = Vec::new();
        let mut time_for_clients = run.options.warm_up / 2;
        // Kafka comes first, because its startup and warm-up could starve the other nodes of CPU.
        for contestant in run.options.contestants().into_iter().rev() {
            let is_kafka = contestant == Contestant::Kafka;
            let variants = if is_kafka { suite.kafka } else { suite.barnabas };
            for &variant in variants {
                // The stubs are the same for every build.
                if variant == Stub && contestant == Contestant::Baseline {
                    continue;
                }
                let is_selected = |load: &&Load| run.selects(&load.scenario_key(variant));
                let Some(load) = suite.loads.iter().find(is_selected) else { continue };
                let nodes = if is_kafka {
                    self.warm_kafka(run, library)
                } else {
                    let configs = if load.is_long { background::BARNABAS_CONFIGS } else { &[] };
                    self.start(run, contestant, variant, configs)
                };
                let entrant = Entrant { contestant, variant, nodes, library };
                let started = Instant::now();
                self.warm_up_clients(run, &entrant, load, time_for_clients);
                time_for_clients = time_for_clients.saturating_sub(started.elapsed());
                entrants.push(entrant);
            }
        }
        entrants
    }

    /// Starts the nodes. Secured nodes, zones and stubs ignore `configs`.
    fn start(
        &self,
        run: &Run<'_>,
        contestant: Contestant,
        variant: Variant,
        configs: &[(&str, &str)],
    ) -> Rc<Deployment> {
        let binary = run.binary(contestant);
        if let Some(secured) = &self.secured {
            return Rc::new(Deployment::one_secured_node(binary.as_deref(), secured));
        }
        if self.setup == Some(Setup::Zones) {
            return Rc::new(Deployment::three_zones(binary.as_deref()));
        }
        let is_cluster = self.setup == Some(Setup::Cluster) && variant != OneNode;
        if variant == Stub {
            return Rc::new(Deployment::stubs(binary.as_deref(), if is_cluster { 3 } else { 1 }));
        }
        let mut properties = [background::BROKER_CONFIGS, configs].concat();
        if matches!(variant, NoFsync | OneNode | Limit | FollowerFetching) {
            properties.push(("barnabas.durability", "kafka"));
        }
        properties.extend(
            (variant == FollowerFetching).then_some(("replica.selector.class", RACK_AWARE)),
        );
        // One Kafka serves all variants.
        let has_delays = fsync_delays(variant) != NO_DELAYS || binary.is_none();
        let runners = self.fsync_delays.each_ref().map(FsyncDelay::runner);
        let runners = runners.each_ref().map(|runner| runner.each_ref().map(String::as_str));
        let runners = runners.each_ref().map(|runner| if has_delays { &runner[..] } else { &[] });
        if is_cluster {
            let properties = [properties.as_slice(); 3];
            return Rc::new(Deployment::three_nodes_run_by(runners, binary.as_deref(), properties));
        }
        let name = format!("{}-{}", contestant.key(), variant.key());
        let log_dir =
            self.cloud_disk.as_ref().map(|disk| disk.path().join(name).display().to_string());
        properties.extend(log_dir.iter().map(|path| ("log.dirs", path.as_str())));
        Rc::new(Deployment::one_node_run_by(runners[0], binary.as_deref(), &properties))
    }

    fn warm_up_limit(&self, run: &Run<'_>) -> Duration {
        run.options.warm_up
            * if matches!(self.setup, Some(Setup::Cluster | Setup::Zones)) { 2 } else { 1 }
    }

    fn warm_kafka(&mut self, run: &mut Run<'_>, library: Library) -> Rc<Deployment> {
        if let Some(kafka) = &self.kafka {
            return Rc::clone(kafka);
        }
        let contestant = Contestant::Kafka;
        let variant = Untuned;
        let entrant = Entrant {
            contestant,
            variant,
            nodes: self.start(run, contestant, variant, &[]),
            library,
        };
        let limit = self.warm_up_limit(run);
        let duration = run.options.client_duration / 2;
        run.warm_up(&WARM_UP_LOADS.map(|load| load.key), limit, |index| {
            let pass = self.warm_up_pass(&entrant, &WARM_UP_LOADS[index], duration);
            (pass.cpu_micros, pass.compiler_share)
        });
        Rc::clone(self.kafka.insert(entrant.nodes))
    }

    /// Runs short passes that resemble `load` until the clients' JIT compilers are quiet or `limit` has passed. The
    /// first pass always runs, because it also creates the broker's internal state.
    fn warm_up_clients(
        &mut self,
        run: &mut Run<'_>,
        entrant: &Entrant,
        load: &Load,
        limit: Duration,
    ) {
        // Creating more partitions would take longer than the pass.
        let load = Load {
            partitions: load.partitions.min(100),
            records_per_second: None,
            is_long: false,
            ..*load
        };
        let started = Instant::now();
        let duration = run.options.client_duration / 5;
        loop {
            let cores = self.warm_up_pass(entrant, &load, duration).client_compiler_cores;
            run.progress(&format!(
                "clients of {}: warm-up, {cores:.2} cores for JIT",
                entrant.contestant.key()
            ));
            if cores <= COMPILER_SHARE_MAX {
                return;
            }
            if started.elapsed() >= limit {
                let note = "The warm-up of the clients reached its time limit.".to_owned();
                if !run.table.notes.contains(&note) {
                    run.table.notes.push(note);
                }
                return;
            }
        }
    }

    fn warm_up_pass(&mut self, entrant: &Entrant, load: &Load, duration: Duration) -> Pass {
        self.with_topic(entrant, load, |session| session.pass(entrant, load, duration))
    }

    /// Takes one measurement. Also returns the share of the JIT compilers in the brokers' CPU time.
    fn sample(&mut self, entrant: &Entrant, load: &Load, duration: Duration) -> (Samples, f64) {
        let directory = self.directory();
        let delays = fsync_delays(entrant.variant);
        // By default, Kafka may not fsync at all during a short round.
        let fsyncs = entrant.contestant != Contestant::Kafka || entrant.variant == SlowFlush;
        let (pass, writeback_seconds, writes) = self.with_topic(entrant, load, |session| {
            if load.is_long {
                session.pass(entrant, load, duration / LEAD_IN_DIVISOR);
            }
            // The second file system holds the image of the cloud disk.
            write_back(&[directory.as_path(), std::env::temp_dir().as_path()]);
            session.limit_disk(CLOUD_LIMITS, delays);
            delay_stubs(&entrant.nodes.stubs, &directory);
            let before = disk_writes(&directory);
            let pass = session.pass(entrant, load, duration);
            // A broker without fsync leaves most of its writes in the page cache.
            let writeback_seconds = write_back(&[directory.as_path()]);
            let writes = before.zip(disk_writes(&directory)).filter(|_| entrant.variant != Stub);
            let is_delayed = session.fsync_delays.iter().any(|delay| delay.calls() > 0);
            assert!(
                is_delayed || delays == NO_DELAYS || !fsyncs,
                "no fsync was delayed: use a dynamically linked broker"
            );
            session.limit_disk(DiskLimits::default(), NO_DELAYS);
            (pass, writeback_seconds, writes)
        });
        entrant.nodes.wait_until_quiet(duration / 2);
        let Produced { records, seconds, .. } = pass.produced;
        let megabytes = records as f64 * VALUE_BYTES as f64 / 1e6;
        let mut samples = pass.rates_and_latencies(load, entrant.variant);
        samples.extend(load.is_long.then_some((SECONDS, seconds)));
        if let Some(stub) = entrant.nodes.stubs.first() {
            samples.push(("delay ms", stub.delay().as_secs_f64() * 1e3));
        } else if load.records_per_second.is_none() {
            samples.push((WRITTEN_BACK, megabytes / (seconds + writeback_seconds)));
        }
        if let Some((before, after)) = writes {
            let stored = megabytes * entrant.nodes.addresses.len() as f64;
            let requests = (after.requests - before.requests) as f64;
            samples.push((DISK_BYTES, (after.bytes - before.bytes) as f64 / 1e6 / stored));
            samples
                .extend([(DISK_WRITES, requests / seconds), ("disk writes/MB", requests / stored)]);
        }
        if entrant.contestant == Contestant::Kafka {
            samples.push((COMPILER_SHARE, pass.compiler_share));
        }
        if matches!(entrant.library, Library::Java) {
            samples.push(("client JIT cores", pass.client_compiler_cores));
        }
        (samples, pass.compiler_share)
    }

    /// Runs `work` while the clients are connected to a new topic.
    fn with_topic<T>(
        &mut self,
        entrant: &Entrant,
        load: &Load,
        work: impl FnOnce(&mut Self) -> T,
    ) -> T {
        self.topics += 1;
        let name = format!("load{}", self.topics);
        let nodes = &entrant.nodes;
        // One Kafka serves all variants, so the topic selects its fsyncs.
        let flushes = matches!(entrant.variant, Flush | SlowFlush);
        let segment_ms = background::segment_ms(load.partitions);
        let mut configs = Vec::from_iter(flushes.then_some(("flush.messages", "1")));
        if load.is_long {
            configs.extend(background::topic_configs(&segment_ms));
        }
        nodes.create_empty_with(&name, load.partitions, &configs);
        for relay in &nodes.relays {
            relay.set_round_trip(ZONE_ROUND_TRIP * u32::from(entrant.variant == Delayed));
        }
        if matches!(entrant.library, Library::Java) {
            let configs = self.client_configs(entrant.variant);
            self.java().configure(load.producers, &configs);
        }
        let bootstrap = nodes.client_address();
        if entrant.variant == Stub {
            self.java().connect_producers(bootstrap, &name, load.partitions);
        } else {
            self.clients(entrant.library).connect(bootstrap, &name, load.partitions);
        }
        let result = work(self);
        self.clients(entrant.library).disconnect();
        nodes.delete(&name);
        result
    }

    fn client_configs(&self, variant: Variant) -> Vec<(String, String)> {
        let mut configs = Vec::new();
        if let Some(secured) = &self.secured {
            configs = secured.admin().java();
            configs.push(("compression.type".to_owned(), "lz4".to_owned()));
        }
        if variant == FollowerFetching {
            configs.push(("client.rack".to_owned(), rack(1)));
        }
        configs
    }

    fn pass(&mut self, entrant: &Entrant, load: &Load, duration: Duration) -> Pass {
        let nodes = &entrant.nodes;
        let log_dirs = nodes.brokers().log_dirs;
        let _writeback = load.is_long.then(|| background::imitate_writeback(log_dirs));
        let _spread = (entrant.variant == Limit).then(|| background::spread_writeback(log_dirs));
        let probe = (entrant.variant == Limit).then(|| background::time_fsyncs(&self.directory()));
        let clients = self.clients(entrant.library);
        let before = compiler_cpu_seconds(clients.pid());
        for relay in &nodes.relays {
            relay.take_totals();
        }
        let ((produced, usage), compiler_share) = nodes
            .with_compiler_share(|| nodes.timed(|| clients.run(duration, load.records_per_second)));
        Pass {
            produced,
            lag_seconds: usage.wall - produced.seconds,
            cpu_micros: usage.cpu * 1e6 / produced.records as f64,
            compiler_share,
            client_compiler_cores: (compiler_cpu_seconds(clients.pid()) - before) / usage.wall,
            round_trip: round_trip(nodes, produced.records),
            fsync_ms: probe.map(background::Task::stop).unwrap_or_default(),
        }
    }

    fn clients(&mut self, library: Library) -> &mut dyn Clients {
        match library {
            Library::Java => self.java(),
            Library::Librdkafka => &mut self.librdkafka,
        }
    }

    fn java(&mut self) -> &mut JavaClients {
        self.java.get_or_insert_with(JavaClients::start)
    }

    fn limit_disk(&mut self, cloud_limits: DiskLimits, fsync_delays: [Duration; 3]) {
        for (node, delay) in self.fsync_delays.iter().zip(fsync_delays) {
            node.set(delay);
        }
        if let Some(disk) = &mut self.cloud_disk {
            disk.limit(cloud_limits);
        }
    }

    /// Returns a directory on the brokers' disk.
    fn directory(&self) -> PathBuf {
        self.cloud_disk.as_ref().map_or_else(std::env::temp_dir, |disk| disk.path())
    }
}

impl Pass {
    fn rates_and_latencies(&self, load: &Load, variant: Variant) -> Samples {
        let Produced { records, seconds, end_to_end_ms, .. } = self.produced;
        let rate = records as f64 / seconds;
        let megabytes_per_record = VALUE_BYTES as f64 / 1e6;
        let mut samples = vec![(MB_PER_SECOND, rate * megabytes_per_record), ("records/s", rate)];
        // Without a fixed rate, the latency is only the time in the producer's queue.
        if load.records_per_second.is_some() {
            samples.extend(self.latencies(load));
            let end_to_end_ms = end_to_end_ms.filter(|_| variant != Limit);
            samples.extend(END_TO_END.into_iter().zip(end_to_end_ms.into_iter().flatten()));
        }
        if let Some(round_trip) = self.round_trip {
            samples.push((ROUND_TRIP, round_trip * 1e3));
            if variant == Delayed {
                let window = (WINDOW_RECORDS * load.partitions) as f64 * megabytes_per_record;
                samples.push((WINDOW_LIMIT, window / round_trip));
            }
        }
        samples.push((CPU_PER_RECORD, self.cpu_micros * (1.0 - self.compiler_share)));
        samples.extend((variant != Stub).then_some(("final consumer lag s", self.lag_seconds)));
        samples
    }

    /// Returns the quantiles of the producer's latency. Each includes the same quantile of the plain fsyncs, if any.
    fn latencies(&self, load: &Load) -> Samples {
        let Produced { p50_ms, p99_ms, p999_ms, p99_ms_over_time, .. } = self.produced;
        let fsync_ms = |fraction| {
            if self.fsync_ms.is_empty() { 0.0 } else { quantile(&self.fsync_ms, fraction) }
        };
        let mut samples = vec![(P50, p50_ms + fsync_ms(0.5)), (P99, p99_ms + fsync_ms(0.99))];
        if !self.fsync_ms.is_empty() {
            samples.extend([("fsync p50 ms", fsync_ms(0.5)), ("fsync p99 ms", fsync_ms(0.99))]);
        }
        if load.is_long {
            samples.push((P999, p999_ms + fsync_ms(0.999)));
            samples.extend(p99_ms_over_time.into_iter().flatten().map(|ms| (P99_OVER_TIME, ms)));
        }
        samples
    }
}

/// Returns the time that a variant adds to each fsync of each node.
fn fsync_delays(variant: Variant) -> [Duration; 3] {
    match variant {
        Slow | SlowFlush => [FSYNC_DELAY; 3],
        SlowReplica => [Duration::ZERO, Duration::ZERO, SLOW_REPLICA_DELAY],
        _ => NO_DELAYS,
    }
}

/// Sets the delay of the stubs, if there are any, to the time of a slow fsync in `directory`.
fn delay_stubs(stubs: &[StubBroker], directory: &Path) {
    if !stubs.is_empty() {
        let fsync = Duration::from_secs_f64(median(&of_plain_fsyncs(directory, PROBE_DURATION)));
        stubs.iter().for_each(|stub| stub.set_delay(fsync + FSYNC_DELAY));
    }
}

/// Returns twice the mean seconds for which the relays held their data since the last call, or `None` without relays.
fn round_trip(nodes: &Deployment, records: u64) -> Option<f64> {
    if nodes.relays.is_empty() {
        return None;
    }
    let mut bytes = 0;
    let mut chunks = 0;
    let mut held = Duration::ZERO;
    for totals in nodes.relays.iter().map(Relay::take_totals) {
        bytes += totals.bytes;
        chunks += totals.chunks;
        held += totals.held;
    }
    assert!(bytes >= records * VALUE_BYTES as u64, "the replication bypassed the relays");
    Some(2.0 * held.as_secs_f64() / chunks as f64)
}

/// Writes the dirty pages of these file systems to their disks, and returns the seconds that this took.
fn write_back(directories: &[&Path]) -> f64 {
    let started = Instant::now();
    let _ = output_of(Command::new("sync").arg("-f").args(directories), "").ok();
    started.elapsed().as_secs_f64()
}

/// Returns a note with the kernel parameter that determines how often a broker without fsync writes a partition.
fn describe_disk(directory: &Path) -> String {
    if disk_writes(directory).is_none() {
        return "The disk is not measured, because `TMPDIR` has no block device.".to_owned();
    }
    let age = std::fs::read_to_string("/proc/sys/vm/dirty_expire_centisecs")
        .expect("the system is Linux");
    format!("`vm.dirty_expire_centisecs` was {}.", age.trim())
}
