//! By default, every in-sync replica fsyncs a record before it is acknowledged, except for one with a slow disk.

use std::process::Command;
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::configs::{self, TOPIC};
use tests::coordinator::wait_for_coordinator;
use tests::disk::{DiskLimits, FsyncDelay, LoopDisk, SlowDisk};
use tests::environment::barnabas_binary;
use tests::metrics::{scrape, value};
use tests::numbered::NumberedProducer;
use tests::ports::free_port;
use tests::process::TEST_TIMEOUT;
use tests::runbook::{on_every_replica, partitions, read_all};
use tests::tool::{ToolOutput, output_of};
use tests::topics::{create_topic, create_topic_on, try_create_topic};

const DURABILITY: &str = "barnabas.durability";
const FSYNC: (&str, &str) = (DURABILITY, "fsync");
const FSYNC_IF_ALONE: (&str, &str) = (DURABILITY, "fsync-if-alone");

fn cli(bootstrap: &str, arguments: &str) -> ToolOutput {
    let mut command = Command::new(barnabas_binary());
    output_of(command.args(arguments.split_whitespace()).args(["-b", bootstrap]), "")
}

/// Creates a topic with one partition, and returns its producer.
fn create(
    cluster: &Cluster,
    topic: &'static str,
    replicas: &[i32],
    configs: &[(&str, &str)],
) -> NumberedProducer {
    let mut admin = Client::connect(&cluster.bootstrap_of(1));
    create_topic_on(&mut admin, topic, replicas);
    configs::set(&mut admin, (TOPIC, topic), configs);
    NumberedProducer::new(&cluster.bootstrap(), topic, 1)
}

/// Waits until all nodes have applied the config changes so far. They apply the metadata in order.
fn wait_for_configs(cluster: &Cluster, new_topic: &str) {
    create_topic_on(&mut Client::connect(&cluster.bootstrap_of(1)), new_topic, &NODES);
    let _ = cluster.leader(new_topic, 0, -1);
}

fn send(load: &mut NumberedProducer, count: usize) {
    let mut records = 0..count;
    load.produce_until(|_| records.next().is_none());
}

fn produce(load: &mut NumberedProducer) {
    send(load, 100);
    load.finish();
}

fn isr_size(cluster: &Cluster, topic: &str) -> usize {
    cluster.metadata(1, Some(topic)).expect("node 1 responds").topics[0].partitions[0]
        .isr_nodes
        .len()
}

/// Starts three nodes on one disk, so that they lose power at the same instant.
fn start_on(disk: &LoopDisk) -> Cluster {
    let mut cluster = Cluster::new(&[("offsets.topic.num.partitions", "1")]);
    for id in NODES {
        cluster.move_to(id, &disk.path().join(id.to_string()));
    }
    cluster.start_all();
    cluster.wait_until_healthy();
    cluster
}

fn cut_power(cluster: &mut Cluster, disk: &LoopDisk) {
    // Otherwise the nodes could fsync while the command for the power failure starts.
    NODES.into_iter().for_each(|id| cluster.freeze(id));
    disk.cut_power();
    NODES.into_iter().for_each(|id| cluster.kill(id));
    disk.restore_power();
}

fn group_member(cluster: &Cluster) -> BaseConsumer {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap()).set("group.id", "group");
    config.create().expect("a valid configuration")
}

fn position(topic: &str, offset: i64) -> TopicPartitionList {
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(topic, 0, Offset::Offset(offset)).expect("a valid offset");
    list
}

#[test]
#[ignore = "needs root; run ./test full"]
fn default_topics_and_offsets_survive_a_power_failure_of_all_nodes() {
    let disk = LoopDisk::new(1024);
    let mut cluster = start_on(&disk);
    let mut control = create(&cluster, "control", &NODES, &[FSYNC_IF_ALONE]);
    let mut loads = [
        ("inherited", create(&cluster, "inherited", &NODES, &[("retention.ms", "-1")])),
        (
            "flushed",
            create(&cluster, "flushed", &[2, 3, 1], &[FSYNC_IF_ALONE, ("flush.messages", "1")]),
        ),
        ("own", create(&cluster, "own", &[3, 1, 2], &[FSYNC])),
    ];
    let member = group_member(&cluster);
    let commit = |offset| member.commit(&position("own", offset), CommitMode::Sync).ok();
    wait_until("the first commit", || commit(1));
    produce(&mut control);
    loads.iter_mut().for_each(|(_, load)| produce(load));
    wait_for_configs(&cluster, "barrier");

    loads.iter_mut().for_each(|(_, load)| produce(load));
    commit(2).expect("the second commit");
    produce(&mut control);
    cut_power(&mut cluster, &disk);
    cluster.start_all();
    cluster.wait_until_healthy();

    let bootstrap = cluster.bootstrap();
    let kept = read_all(&bootstrap, "control").len();
    assert!(kept < control.acked(), "the power failure has lost none of {kept} unsynced records");
    for (topic, load) in &loads {
        on_every_replica(&bootstrap, topic, |_| load.check(&bootstrap));
    }
    let member = group_member(&cluster);
    let committed =
        member.committed_offsets(position("own", 0), TEST_TIMEOUT).expect("the offsets");
    assert_eq!(committed.elements()[0].offset(), Offset::Offset(2));
}

/// This executes "A machine does not return" in docs/operate/durability.md. In each topic with two replicas, only the
/// leader or only the follower returns.
#[test]
#[ignore = "needs root; run ./test full"]
fn any_former_isr_member_has_all_records_after_a_power_failure() {
    let disk = LoopDisk::new(1024);
    let mut cluster = start_on(&disk);
    let pair = [FSYNC, ("min.insync.replicas", "1")];
    let mut loads = [
        ("three", create(&cluster, "three", &[3, 1, 2], &[FSYNC])),
        ("leader", create(&cluster, "leader", &[1, 3], &pair)),
        ("follower", create(&cluster, "follower", &[3, 2], &pair)),
    ];
    wait_for_configs(&cluster, "barrier");
    for _ in 0..3 {
        loads.iter_mut().for_each(|(_, load)| produce(load));
    }
    cut_power(&mut cluster, &disk);
    [1, 2].into_iter().for_each(|id| cluster.launch(id));
    [1, 2].into_iter().for_each(|id| cluster.wait_until_serving(id));
    cluster.wait_until_fenced(3);

    let bootstrap = cluster.bootstrap_of(1);
    let leader = |topic| partitions(&bootstrap, topic).expect("a topic")[0].leader_id;
    // The log of a single former ISR member could be an old backup. Whether "three" waits depends on whether node 3 is
    // fenced before the others register.
    assert_eq!(["leader", "follower"].map(leader), [-1; 2]);
    let _ = cli(&bootstrap, "cluster elect --unclean --yes").ok();
    for (_, load) in &mut loads {
        produce(load);
        load.check(&bootstrap);
    }
    cluster.start_all();
    for (topic, load) in &loads {
        on_every_replica(&bootstrap, topic, |_| load.check(&bootstrap));
    }
}

#[test]
fn the_durability_and_the_leader_change_under_load() {
    let mut cluster = Cluster::start(&[]);
    let mut load = create(&cluster, "switched", &NODES, &[FSYNC]);
    let mut admin = Client::connect(&cluster.bootstrap_of(2));
    for value in ["fsync-if-alone", "fsync", "kafka", "fsync"] {
        send(&mut load, 300);
        configs::set(&mut admin, (TOPIC, "switched"), &[(DURABILITY, value)]);
        produce(&mut load);
    }
    send(&mut load, 300);
    cluster.stop(1);
    produce(&mut load);
    load.check(&cluster.bootstrap_of(2));
}

/// Starts a cluster in which only the partitions of node `id` are on `disk`.
fn start_with_logs_on(disk: &LoopDisk, id: i32, properties: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::new(properties);
    let metadata = cluster.data_of(id).display().to_string();
    cluster.configure(id, "metadata.log.dir", &metadata);
    cluster.configure(id, "log.dirs", &disk.path().join("data").display().to_string());
    cluster.start_all();
    cluster
}

#[test]
#[ignore = "needs root; run ./test full"]
fn a_pending_fsync_delays_only_the_topics_that_need_it() {
    let disk = SlowDisk::new(256);
    let cluster = start_with_logs_on(&disk, 3, &[("barnabas.disk.hang.timeout.ms", "3600000")]);
    // The disk must be dropped before the cluster.
    let mut disk = disk;
    let topics = [("followed", [1, 2, 3]), ("led", [3, 1, 2])];
    // Otherwise this disk could count as slow, because it is emulated.
    let all_three = [FSYNC, ("min.insync.replicas", "3")];
    let mut fsynced = topics.map(|(topic, ids)| create(&cluster, topic, &ids, &all_three));
    let mut others = [("a", [1, 2, 3]), ("b", [3, 1, 2])]
        .map(|(topic, ids)| create(&cluster, topic, &ids, &[FSYNC_IF_ALONE]));
    wait_for_configs(&cluster, "barrier");
    fsynced.iter_mut().chain(&mut others).for_each(produce);

    disk.limit(DiskLimits { flush_latency: Duration::MAX, ..DiskLimits::default() });
    let before = fsynced.each_ref().map(NumberedProducer::acked);
    for _ in 0..10 {
        fsynced.iter_mut().for_each(|load| send(load, 1));
        others.iter_mut().for_each(produce);
    }
    assert_eq!(fsynced.each_ref().map(NumberedProducer::acked), before);
    assert_eq!(["followed", "led", "a", "b"].map(|topic| isr_size(&cluster, topic)), [3; 4]);
    disk.limit(DiskLimits::default());
    for load in &mut fsynced {
        load.finish();
        load.check(&cluster.bootstrap());
    }
}

/// The `acks=1` records keep the end of the leader's log ahead of the follower's last fsync.
#[test]
#[ignore = "needs root; run ./test full"]
fn a_follower_with_slow_fsyncs_stays_in_the_isr() {
    const LAG: Duration = Duration::from_secs(4);
    let mut disk = SlowDisk::new(256);
    let lag_ms = LAG.as_millis().to_string();
    let cluster = start_with_logs_on(&disk, 3, &[("replica.lag.time.max.ms", lag_ms.as_str())]);
    produce(&mut create(&cluster, "slow", &NODES, &[FSYNC]));
    wait_for_configs(&cluster, "barrier");

    disk.limit(DiskLimits { flush_latency: LAG / 20, ..DiskLimits::default() });
    let end = Instant::now() + 2 * LAG;
    let mut load = NumberedProducer::acked_by_leader(&cluster.bootstrap(), "slow", 1);
    load.produce_until(|_| {
        assert_eq!(isr_size(&cluster, "slow"), 3);
        Instant::now() > end
    });
    disk.limit(DiskLimits::default());
    load.finish();
}

#[test]
#[ignore = "needs root; run ./test full"]
fn fsynced_writes_continue_while_one_disk_hangs_or_is_full() {
    let disk = LoopDisk::new(256);
    let cluster = start_with_logs_on(&disk, 3, &[("barnabas.disk.hang.timeout.ms", "2000"), FSYNC]);
    let topics = [("followed", [1, 2, 3]), ("led", [3, 1, 2])];
    let mut loads = topics.map(|(topic, ids)| create(&cluster, topic, &ids, &[FSYNC]));
    loads.iter_mut().for_each(produce);

    let frozen = disk.freeze();
    loads.iter_mut().for_each(produce);
    drop(frozen);
    cluster.wait_until_healthy();

    let filler = disk.fill();
    wait_until("the full replicas leave the ISR", || {
        loads.iter_mut().for_each(produce);
        topics.iter().all(|(topic, _)| isr_size(&cluster, topic) == 2).then_some(())
    });
    std::fs::remove_file(filler).expect("the filler file exists");
    let bootstrap = cluster.bootstrap();
    for ((topic, _), load) in topics.iter().zip(&loads) {
        on_every_replica(&bootstrap, topic, |_| load.check(&bootstrap));
    }
}

/// A cluster in which each node has its own fsync delay.
struct DelayedCluster {
    cluster: Cluster,
    delays: [FsyncDelay; 3],
    http: [String; 3],
}

impl DelayedCluster {
    fn start() -> Self {
        let mut cluster = Cluster::new(&[("barnabas.disk.hang.timeout.ms", "3600000")]);
        let delays = NODES.map(|_| FsyncDelay::default());
        let http = NODES.map(|_| format!("127.0.0.1:{}", free_port()));
        for (index, id) in NODES.into_iter().enumerate() {
            cluster.delay_fsyncs(id, &delays[index]);
            cluster.configure(id, "barnabas.http.listeners", &format!("http://{}", http[index]));
        }
        cluster.start_all();
        Self { cluster, delays, http }
    }

    /// Returns the number of slow replicas on a node.
    fn marks(&self, id: usize) -> usize {
        value(&scrape(&self.http[id - 1]), "barnabas_slow_replicas").expect("the metric") as usize
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn writes_do_not_wait_for_the_fsyncs_of_one_slow_replica() {
    const SLOW: Duration = Duration::from_millis(200);
    let mut nodes = DelayedCluster::start();
    let cluster = &nodes.cluster;
    let topics = [("followed", [1, 2, 3]), ("led", [3, 1, 2])];
    let mut loads = topics.map(|(topic, ids)| create(cluster, topic, &ids, &[FSYNC]));
    let mut flushed = create(cluster, "flushed", &NODES, &[("flush.messages", "1")]);
    wait_for_configs(cluster, "barrier");

    nodes.delays[2].set(SLOW);
    wait_until("node 3 is marked as a follower and as a leader", || {
        send(&mut flushed, 1);
        loads.iter_mut().for_each(produce);
        (nodes.marks(3) == 2).then_some(())
    });
    flushed.finish();

    nodes.delays[2].set(Duration::from_secs(3600));
    let before = flushed.acked();
    for _ in 0..3 {
        send(&mut flushed, 1);
        loads.iter_mut().for_each(produce);
    }
    assert_eq!(flushed.acked(), before);
    nodes.delays[2].set(SLOW);
    assert_eq!(topics.map(|(topic, _)| isr_size(cluster, topic)), [3; 2]);
    let report = cli(&cluster.bootstrap(), "doctor").stdout;
    let report = report.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(report.contains("broker 3 fsyncs much more slowly"), "{report}");

    // The slow replica is the second copy now.
    nodes.cluster.kill(2);
    loads.iter_mut().for_each(produce);
    wait_until("the marks are cleared", || (nodes.marks(3) == 0).then_some(()));
    nodes.delays[2].set(Duration::ZERO);
    loads.iter().for_each(|load| load.check(&nodes.cluster.bootstrap_of(1)));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD")]
fn equally_slow_disks_and_one_stall_mark_no_replica() {
    const SLOW: Duration = Duration::from_millis(20);
    /// A mark needs three seconds.
    const OBSERVED: Duration = Duration::from_secs(4);
    let nodes = DelayedCluster::start();
    let mut load = create(&nodes.cluster, "equal", &NODES, &[FSYNC]);
    nodes.delays.iter().for_each(|delay| delay.set(SLOW));
    (0..20).for_each(|_| produce(&mut load));

    nodes.delays[2].set(Duration::from_secs(1));
    produce(&mut load);
    nodes.delays[2].set(SLOW);
    let end = Instant::now() + OBSERVED;
    while Instant::now() < end {
        produce(&mut load);
        assert_eq!([1, 2, 3].map(|id| nodes.marks(id)), [0; 3]);
    }
}

#[test]
fn doctor_and_policies_check_the_durability() {
    let node =
        Node::new().with("offsets.topic.num.partitions", "1").with(DURABILITY, "fsync-if-alone");
    let _broker = node.start();
    let bootstrap = node.bootstrap();
    let mut client = Client::connect(&bootstrap);
    let doctor = || cli(&bootstrap, "doctor").stdout;
    wait_for_coordinator(&mut client, 0, "group");
    let _ = create_topic(&mut client, "plain", 1, &[]);
    assert!(!doctor().contains(DURABILITY));

    configs::set_for_all_brokers(
        &mut client,
        "barnabas.policy.p.config.barnabas.durability",
        "fsync",
    );
    let rejection = try_create_topic(&mut client, "orders", 1, &[]).error_message;
    assert!(rejection.is_some_and(|it| it.contains("barnabas.durability is 'fsync-if-alone'")));
    let _ = create_topic(&mut client, "orders", 1, &[FSYNC]);
    let fix = "config set --topic __consumer_offsets barnabas.durability=fsync";
    let report = doctor().split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(report.contains(fix) && report.contains("topic plain violates"), "{report}");
    let _ = cli(&bootstrap, fix).ok();
    assert!(!doctor().contains("__consumer_offsets"));

    configs::delete(&mut client, (TOPIC, "__consumer_offsets"), DURABILITY);
    configs::set_for_all_brokers(&mut client, DURABILITY, "fsync");
    wait_until("all topics inherit the default", || (!doctor().contains(DURABILITY)).then_some(()));
}
