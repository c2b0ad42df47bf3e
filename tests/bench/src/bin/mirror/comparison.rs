//! A mirror and MirrorMaker 2 copy the same Kafka topic to one Barnabas node each. They take turns, and the other one is
//! paused. MirrorMaker keeps its JVM, so the measured rounds exclude its startup and warm-up.

use std::process::Command;
use std::time::{Duration, Instant};

use bench::figures::Figures;
use protocol_codec::records::Compression;
use rustix::process::Signal;
use tests::environment::{barnabas_binary, mirror_maker};
use tests::java::temporary_files_in;
use tests::kafka::{Kafka, PRODUCTION};
use tests::load::latency::FixedRate;
use tests::load::measure::{cpu_seconds, disk_writes, quantile};
use tests::load::session::Session;
use tests::load::{batches, topic};
use tests::mirror::Mirror;
use tests::process::Process;
use tests::tool::output_of;

use crate::setup::{Site, TOPIC, fill, start_kafka, wait_for_last_fetch, wait_for_records};

const PARTITIONS: usize = 4;
const WARM_UP_ROUNDS: usize = 3;
const ROUNDS: usize = 3;

enum Copier {
    Mirror(Mirror),
    MirrorMaker(Process),
}

impl Copier {
    fn set_running(&self, is_running: bool) {
        match self {
            Self::Mirror(mirror) => {
                drop(mirror.run(if is_running { "alter --paused=false" } else { "alter --paused" }))
            }
            Self::MirrorMaker(jvm) => {
                jvm.signal(if is_running { Signal::CONT } else { Signal::STOP })
            }
        }
    }

    /// Returns the ID of the process that reads from the source.
    fn pid(&self, destination: &Site) -> u32 {
        match self {
            Self::Mirror(_) => destination.pid,
            Self::MirrorMaker(jvm) => jvm.pid(),
        }
    }
}

/// Starts the source, and both copiers with their destinations. The copiers are paused.
fn start(codec: &str) -> (Kafka, [(Copier, Site); 2]) {
    let kafka = start_kafka();
    let source = kafka.bootstrap();
    let [ours, theirs] = [(); 2].map(|()| Site::start_with_prompt_deletion());
    topic::create(&source, TOPIC, PARTITIONS as i32);
    topic::create(&theirs.address, TOPIC, PARTITIONS as i32);
    fill(&source, PARTITIONS, &batches::plain(1, 100), PARTITIONS);
    let jvm = start_mirror_maker(&source, &theirs, codec);
    let copiers =
        [(Copier::Mirror(ours.mirror(&source)), ours), (Copier::MirrorMaker(jvm), theirs)];
    for (copier, destination) in &copiers {
        wait_for_records(&destination.address, PARTITIONS, PARTITIONS as i64);
        copier.set_running(false);
    }
    (kafka, copiers)
}

/// Starts a standalone worker, which has no group to be removed from while it is suspended. It is tuned for throughput,
/// with large batches and socket buffers, a task per core, and no offset syncs.
fn start_mirror_maker(source: &str, destination: &Site, codec: &str) -> Process {
    let directory = destination.node.scratch();
    let target = &destination.address;
    let tasks = std::thread::available_parallelism().expect("the number of cores is known");
    let converter = "org.apache.kafka.connect.converters.ByteArrayConverter";
    let worker = format!(
        "bootstrap.servers={target}\nlisteners=http://127.0.0.1:0\nplugin.discovery=service_load\n\
         key.converter={converter}\nvalue.converter={converter}\noffset.storage.file.filename=offsets\n\
         producer.batch.size=524288\nproducer.send.buffer.bytes=-1\nproducer.compression.type={codec}\n"
    );
    let connector = format!(
        "name=mirror\nconnector.class=org.apache.kafka.connect.mirror.MirrorSourceConnector\n\
         tasks.max={tasks}\ntopics={TOPIC}\nsource.cluster.alias=source\ntarget.cluster.alias=target\n\
         source.cluster.bootstrap.servers={source}\ntarget.cluster.bootstrap.servers={target}\n\
         replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy\n\
         emit.offset-syncs.enabled=false\nsync.topic.acls.enabled=false\nsync.topic.configs.enabled=false\n\
         source.consumer.receive.buffer.bytes=-1\n"
    );
    let mut java = Command::new("java");
    java.current_dir(directory).args(PRODUCTION).arg(temporary_files_in(directory));
    java.arg("-cp").arg(mirror_maker()).arg("org.apache.kafka.connect.cli.ConnectStandalone");
    for (file, text) in [("worker.properties", worker), ("connector.properties", connector)] {
        std::fs::write(directory.join(file), text).expect("the directory is writable");
        java.arg(file);
    }
    let jvm = Process::start("MirrorMaker", &mut java);
    let _ = jvm.wait_for_line("Created connector mirror");
    jvm
}

pub(crate) fn catch_up_plain() -> [Figures; 2] {
    catch_up("none", &batches::plain(64, 1_000), 500_000_000)
}

pub(crate) fn catch_up_compressed() -> [Figures; 2] {
    catch_up("lz4", &batches::json_events(Compression::Lz4, 64_000).0, 80_000_000)
}

/// Copies a backlog of `bytes` in each round. The mirror's time includes the command that resumes it.
fn catch_up(codec: &str, batch: &[u8], bytes: usize) -> [Figures; 2] {
    let (kafka, copiers) = start(codec);
    let source = kafka.bootstrap();
    let mut results = <[Figures; 2]>::default();
    for round in 0..WARM_UP_ROUNDS + ROUNDS {
        wait_for_last_fetch();
        let megabytes = fill(&source, PARTITIONS, batch, bytes / batch.len());
        let records = wait_for_records(&source, PARTITIONS, 0);
        for turn in [round % 2, 1 - round % 2] {
            let figures = copy_backlog(&copiers[turn], records, megabytes);
            if round >= WARM_UP_ROUNDS {
                results[turn].extend(figures);
            }
        }
        // The mirror follows the source's log start offset.
        for address in [&source, &copiers[1].1.address] {
            let mut trim = Command::new(barnabas_binary());
            trim.args(["topic", "trim", TOPIC, "--before", "end", "--yes", "-b"]).arg(address);
            let _ = output_of(&mut trim, "").ok();
        }
    }
    results
}

fn copy_backlog((copier, destination): &(Copier, Site), records: i64, megabytes: f64) -> Figures {
    let written = || {
        rustix::fs::sync();
        disk_writes(destination.node.scratch())
    };
    let pids = [copier.pid(destination), destination.pid];
    let written_before = written();
    let cpu_before = pids.map(cpu_seconds);
    let started = Instant::now();
    copier.set_running(true);
    let copied = wait_for_records(&destination.address, PARTITIONS, records);
    let seconds = started.elapsed().as_secs_f64();
    let [own, broker] = [0, 1].map(|at: usize| cpu_seconds(pids[at]) - cpu_before[at]);
    copier.set_running(false);
    assert_eq!(copied, records, "records were duplicated");

    let mut figures = Figures::default();
    let gigabytes = megabytes / 1e3;
    let total = if pids[0] == pids[1] { broker } else { own + broker };
    figures.add("throughput", "MB/s", megabytes / seconds);
    figures.add("CPU of the copying process", "s/GB", own / gigabytes);
    figures.add("CPU including the destination", "s/GB", total / gigabytes);
    if let Some((before, after)) = written_before.zip(written()) {
        figures.add("disk writes", "MB/GB", (after.bytes - before.bytes) as f64 / 1e6 / gigabytes);
        figures.add(
            "disk writes",
            "requests/GB",
            (after.requests - before.requests) as f64 / gigabytes,
        );
    }
    figures
}

/// Measures from the send time on the source to the receipt on the destination, which is more than the lag.
pub(crate) fn lag() -> [Figures; 2] {
    let (kafka, copiers) = start("none");
    let source = kafka.bootstrap();
    let mut results = <[Figures; 2]>::default();
    let load = FixedRate { records_per_second: 10_000, acks: -1, duration: Duration::from_secs(3) };
    for round in 0..WARM_UP_ROUNDS + ROUNDS {
        for ((copier, destination), figures) in copiers.iter().zip(&mut results) {
            copier.set_running(true);
            let records = wait_for_records(&source, PARTITIONS, 0);
            wait_for_records(&destination.address, PARTITIONS, records);
            let mut consumer = Session::open(&destination.address, TOPIC, 1, &[]);
            let cpu_before = cpu_seconds(copier.pid(destination));
            let seconds = load.end_to_end(&source, TOPIC, &mut consumer);
            let cpu = cpu_seconds(copier.pid(destination)) - cpu_before;
            consumer.close();
            copier.set_running(false);
            if round >= WARM_UP_ROUNDS {
                figures.add("lag at 10,000 records/s, p50", "ms", quantile(&seconds, 0.5) * 1e3);
                figures.add("lag at 10,000 records/s, p99", "ms", quantile(&seconds, 0.99) * 1e3);
                figures.add(
                    "CPU of the copying process",
                    "cores",
                    cpu / load.duration.as_secs_f64(),
                );
            }
        }
    }
    results
}
