//! A rolling upgrade of three nodes from the previous release to this build, and its rollback.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::error::KafkaError;
use rdkafka::producer::{BaseRecord, DefaultProducerContext, Producer, ThreadedProducer};
use tests::barnabas::Node;
use tests::bucket::TestBucket;
use tests::client::Client;
use tests::clock::Clock;
use tests::cluster::{Cluster, NODES, REDIRECT_KEY, wait_until};
use tests::environment::{barnabas_binary, workspace};
use tests::mirror::{CONFIG_DIR_KEY, Mirror, Sources};
use tests::numbered::NumberedProducer;
use tests::ports::free_port;
use tests::process::TEST_TIMEOUT;
use tests::registry::Registry;
use tests::runbook::{on_every_replica, read_all};
use tests::secured::AUTHORIZER;
use tests::tool::output_of;
use tests::topics::create_topic_on;

use super::script::{self, Cli, Source};

/// The pause between the steps of a load, which leaves CPU time for the restarts.
const LOAD_PAUSE: Duration = Duration::from_millis(20);

/// The tests share one build.
static PREVIOUS_BINARY: LazyLock<PathBuf> = LazyLock::new(|| {
    let build = || {
        let mut script = Command::new(workspace().join("tests/release/previous"));
        output_of(&mut script, "").ok().trim_end().into()
    };
    std::env::var_os("BARNABAS_PREVIOUS_BIN").map_or_else(build, PathBuf::from)
});

/// Pauses, and returns whether the sender of `running` still exists.
fn continues(running: &Receiver<()>) -> bool {
    running.recv_timeout(LOAD_PAUSE) == Err(RecvTimeoutError::Timeout)
}

fn produce_numbers(bootstrap: &str, running: &Receiver<()>) -> NumberedProducer {
    let mut producer = NumberedProducer::new(bootstrap, "numbers", 3);
    while continues(running) {
        producer.produce_until_acked(1);
    }
    producer.finish();
    producer
}

/// Commits two of three transactions, and returns their values.
fn produce_transactions(bootstrap: &str, running: &Receiver<()>) -> Vec<Vec<u8>> {
    let producer: ThreadedProducer<DefaultProducerContext> = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("transactional.id", "load")
        .set("reconnect.backoff.max.ms", "200")
        .create()
        .unwrap();
    producer.init_transactions(TEST_TIMEOUT).unwrap();
    let mut committed = Vec::new();
    for number in (0_u32..).take_while(|_| continues(running)) {
        let value = number.to_string().into_bytes();
        producer.begin_transaction().unwrap();
        assert!(producer.send(BaseRecord::<(), _>::to("transactions").payload(&value)).is_ok());
        producer.flush(TEST_TIMEOUT).unwrap();
        match (number % 3 > 0).then(|| producer.commit_transaction(TEST_TIMEOUT)) {
            Some(Ok(())) => committed.push(value),
            Some(Err(KafkaError::Transaction(error))) if error.txn_requires_abort() => {
                producer.abort_transaction(TEST_TIMEOUT).unwrap();
            }
            Some(Err(error)) => panic!("transaction {number} failed: {error}"),
            None => producer.abort_transaction(TEST_TIMEOUT).unwrap(),
        }
    }
    committed
}

fn start_cluster(binary: &Path, bucket: &TestBucket, sources: &Sources) -> Cluster {
    let configs = script::configs();
    let mut properties = bucket.properties();
    properties.extend(configs.iter().map(|(key, value)| (key.as_str(), value.as_str())));
    properties.extend([
        (CONFIG_DIR_KEY, sources.dir()),
        ("authorizer.class.name", AUTHORIZER),
        ("super.users", "User:ANONYMOUS"),
        ("metadata.log.max.record.bytes.between.snapshots", "4096"),
    ]);
    let mut cluster = Cluster::new(&properties);
    let _ = Registry::on_cluster(&mut cluster);
    NODES.into_iter().for_each(|id| cluster.set_binary(id, binary));
    cluster.start_all();
    cluster.wait_until_healthy();
    cluster
}

/// Every combination of versions runs a round of the script, and later ones read its data.
#[test]
#[ignore = "run ./test ecosystem"]
fn cluster_is_upgraded_and_rolled_back_under_load() {
    let old = PREVIOUS_BINARY.clone();
    let new = barnabas_binary();
    let bucket = TestBucket::directory();
    let sources = Sources::default();
    let clock = Clock::new();
    let source = Source::start(&clock, &sources);
    let mut cluster = start_cluster(&old, &bucket, &sources);
    let bootstrap = &cluster.bootstrap();
    let cli = Cli::new(Vec::new(), format!("-b {bootstrap}"));
    let _ = cli.run("topic create numbers -p 3", "").ok();
    let _ = cli.run("topic create transactions -p 1", "").ok();
    script::run("write", 0, &cli, Some(&source));

    let steps = NODES.map(|id| (id, &new)).into_iter().chain(NODES.map(|id| (id, &old)));
    let (numbers, committed) = thread::scope(|scope| {
        let [(first, numbers), (second, transactions)] = [channel(), channel()];
        let numbers = scope.spawn(move || produce_numbers(bootstrap, &numbers));
        let transactions = scope.spawn(move || produce_transactions(bootstrap, &transactions));
        for (round, (id, binary)) in (1..).zip(steps) {
            println!("Restarting node {id} with {}", binary.display());
            let _ = cluster.status(&format!("--can-stop {id} --wait")).ok();
            // A rollback may follow a crash, so each release must also recover the logs of the other.
            if id == 2 {
                cluster.kill(id)
            } else {
                cluster.stop(id)
            }
            cluster.set_binary(id, binary);
            cluster.start_all();
            wait_until("the node is ready", || cluster.is_ready(id).then_some(()));
            cluster.wait_until_healthy();
            script::run("write", round, &cli, Some(&source));
            for section in ["check", "check local"] {
                (0..=round).for_each(|earlier| script::run(section, earlier, &cli, None));
            }
        }
        drop((first, second));
        (numbers.join().unwrap(), transactions.join().unwrap())
    });

    println!("{numbers:?}, and {} transactions were committed", committed.len());
    assert!(numbers.acked() > 0 && !committed.is_empty());
    on_every_replica(bootstrap, "numbers", |_| numbers.check(bootstrap));
    on_every_replica(bootstrap, "transactions", |_| {
        let records = read_all(bootstrap, "transactions").into_iter();
        assert_eq!(records.map(|it| it.value.unwrap()).collect::<Vec<_>>(), committed);
    });
    cluster.stop_together(&NODES);
    for id in NODES {
        let _ =
            output_of(Command::new(&old).args(["storage", "verify"]).arg(cluster.data_of(id)), "")
                .ok();
    }
}

#[test]
#[ignore = "run ./test ecosystem"]
fn a_failover_with_a_coordinator_of_the_previous_release_names_a_remedy_that_works() {
    let source = Node::new();
    let _running = source.start();
    let sources = Sources::default();
    sources.set("primary", &source.bootstrap(), &[]);
    let one_replica = ("offsets.topic.replication.factor", "1");
    let mut standby = Cluster::new(&[(CONFIG_DIR_KEY, sources.dir()), one_replica]);
    // A cluster that this release forms has a level of `barnabas.version` that the previous one refuses.
    NODES.into_iter().for_each(|id| standby.set_binary(id, &PREVIOUS_BINARY));
    standby.start_all();
    standby.stop_together(&NODES);
    [1, 2].into_iter().for_each(|id| standby.set_binary(id, &barnabas_binary()));
    standby.start_all();
    let address = standby.bootstrap_of(1);
    create_topic_on(&mut Client::connect(&address), "__consumer_offsets", &[3]);
    let [primary, cli] =
        [&source.bootstrap(), &address].map(|it| Cli::new(Vec::new(), format!("-b {it}")));
    let _ = primary.run("topic create orders -p 1", "").ok();
    let _ = primary.run("produce orders", "a\nb\nc\n").ok();
    let _ = primary.run("consume orders --group billing --from start -n 1", "").ok();
    let mirror = Mirror::new("primary", &address);
    mirror.run("create");
    mirror.run("wait --group billing");
    let consume = || cli.run("consume orders --group billing -n 1", "").ok();
    assert_eq!(consume(), "b\n");

    let output = mirror.try_run("failover --yes");
    assert!(output.success, "{output:?}");
    let (_, advice) = output.stderr.split_once("runs an earlier release").expect("it warns");
    let remedy = advice.split('`').nth(1).unwrap().replace("barnabas ", "");
    let remedy = remedy.replace("GROUP", "billing").replace("TOPIC", "orders");
    let _ = cli.run(&format!("{remedy} --yes"), "").ok();
    assert_eq!(consume(), "a\n");
}

#[test]
#[ignore = "run ./test ecosystem"]
fn each_release_opens_the_directories_of_a_controller_and_of_a_broker_with_two_disks() {
    let address = format!("127.0.0.1:{}", free_port());
    let node = |roles| {
        Node::new()
            .with("process.roles", roles)
            .with("controller.listener.names", "CONTROLLER")
            .with("controller.quorum.voters", &format!("2@{address}"))
    };
    let controller = node("controller")
        .with("node.id", "2")
        .with("listeners", &format!("CONTROLLER://{address}"));
    let broker = node("broker");
    let disks = format!("{0}/first,{0}/second", broker.scratch().display());
    let broker = broker.with("log.dirs", &disks).with(REDIRECT_KEY, "0");
    let cli = Cli::new(Vec::new(), format!("-b {}", broker.bootstrap()));
    let mut nodes = [controller, broker];
    let old = PREVIOUS_BINARY.clone();
    let new = barnabas_binary();
    let mut expected = String::new();
    for (binary, is_killed) in
        [(&old, false), (&new, true), (&old, true), (&new, false), (&old, false)]
    {
        nodes = nodes.map(|node| node.with_binary(binary));
        let running = nodes.each_ref().map(Node::start);
        // The second topic goes to the other directory.
        for topic in ["first", "second"] {
            if expected.is_empty() {
                let _ = cli.run(&format!("topic create {topic} -p 1"), "").ok();
            }
            assert_eq!(cli.run(&format!("consume {topic}"), "").ok(), expected);
            let _ = cli.run(&format!("produce {topic}"), "record\n").ok();
        }
        // The new release marks the topics that it creates with fewer than three replicas.
        if *binary == new && is_killed {
            let _ = cli.run("topic create marked", "").ok();
        } else if !expected.is_empty() {
            let change = format!("config set --topic marked segment.ms={}h --yes", expected.len());
            let _ = cli.run(&change, "").ok();
        }
        expected += "record\n";
        for node in running.into_iter().rev() {
            if is_killed { node.kill() } else { node.stop() }
        }
    }
}
