//! Measures opening and closing many logs, without the rest of the broker. Each argument after `COUNT` is a step, whose
//! elapsed and CPU time are printed:
//! `cargo run --release -p storage --example many_logs DIR COUNT [open|write|durable|close|kill]...`
#![allow(clippy::print_stdout, clippy::expect_used)]

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use protocol_codec::records::{BatchBuilder, ValidatedBatch};
use protocol_codec::{BrokerId, LeaderEpoch, Uuid};
use storage::fs::RealFs;
use storage::{
    CommitLimit, DataDirs, DataDirsConfig, LogConfig, LogManager, LogManagerConfig, Placement,
    RequiredAcks, TopicPartition,
};

fn main() {
    let mut args = std::env::args().skip(1);
    let dir = PathBuf::from(args.next().expect("a directory"));
    let count = args.next().and_then(|arg| arg.parse().ok()).expect("a number");
    let mut manager = None;
    for (epoch, step) in (0..).zip(args) {
        let before = cpu();
        let started = Instant::now();
        match step.as_str() {
            "open" => manager = Some(open(&dir)),
            "write" => write(manager.as_ref().expect("open"), count, epoch, RequiredAcks::Leader),
            "durable" => write(manager.as_ref().expect("open"), count, epoch, RequiredAcks::All),
            "close" => assert!(manager.take().expect("open").close(1)),
            "kill" => std::process::abort(),
            _ => panic!("unknown step {step}"),
        }
        let elapsed = started.elapsed().as_secs_f64();
        let cpu = (cpu() - before).as_secs_f64();
        println!("{step}: {elapsed:.2} s, {cpu:.2} s of CPU");
    }
}

fn open(dir: &std::path::Path) -> Arc<LogManager> {
    let fs = Arc::new(RealFs);
    let config = DataDirsConfig {
        log_dirs: vec![dir.to_owned()],
        metadata_dir: None,
        node_id: BrokerId(1),
        cluster_id: None,
    };
    let dirs =
        DataDirs::open(&config, &*fs).expect("expected a log directory or an empty directory");
    std::fs::create_dir_all(dir.join("__cluster_metadata-1"))
        .expect("failed to create the directory");
    let config = LogManagerConfig { open_files_max: 4096, ..LogManagerConfig::default() };
    let (manager, report) =
        LogManager::open(config, dirs, fs, now(), &|_| {}).expect("failed to open");
    assert!(report.failed.is_empty());
    manager
}

/// Appends one record to each log, in a new leader epoch.
fn write(manager: &Arc<LogManager>, count: i32, epoch: i32, acks: RequiredAcks) {
    let mut builder = BatchBuilder::new();
    builder.append(now(), None, Some(&[b'x'; 100]), &[]).expect("append record");
    let batch =
        ValidatedBatch::internal(&builder.build().expect("build batch")).expect("valid batch");
    let (done, durable) = mpsc::channel();
    for number in 0..count {
        let partition = TopicPartition::new("many", number);
        let config = LogConfig::default();
        let log = manager.get_or_create(&partition, Uuid::ONE, config, Placement::Any);
        let log = log.expect("a log");
        log.become_leader(LeaderEpoch(epoch));
        log.set_committed(CommitLimit::SoleReplica);
        let end =
            log.append_as_leader(&batch, LeaderEpoch(epoch), acks, now()).expect("append failed");
        if acks == RequiredAcks::All {
            let done = done.clone();
            let on_durable = Box::new(move |durable: Result<_, _>| {
                done.send(durable.is_ok()).expect("the receiver is alive");
            });
            log.when_committed(end.last_offset + 1, LeaderEpoch(epoch), on_durable);
        }
    }
    drop(done);
    assert!(durable.iter().all(|durable| durable));
}

fn now() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970");
    i64::try_from(now.as_millis()).expect("before the year 292278994")
}

/// Returns the CPU time of this process, in user and system mode.
fn cpu() -> Duration {
    let stat = std::fs::read_to_string("/proc/self/stat").expect("Linux");
    let fields = stat.rsplit(')').next().expect("the name is in parentheses");
    let ticks = fields.split_ascii_whitespace().skip(11).take(2);
    let ticks: u64 = ticks.map(|field| field.parse::<u64>().expect("a number")).sum();
    Duration::from_millis(ticks * 1000 / rustix::param::clock_ticks_per_second())
}
