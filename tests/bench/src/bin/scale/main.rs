//! Measures a cluster with many partitions, connections or brokers: its first writes, its idle cost, the loss of a rack
//! and the restarts of its brokers.
//!
//!     cargo build --release -p broker -p bench && target/release/scale --partitions 30000

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a program that prints figures")]

mod connections;
mod floor;
mod nodes;
mod topics;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use tests::load::measure::{cpu_seconds, peak_resident_mb, resident_mb};

use connections::Connections;
use nodes::Nodes;
use topics::Topics;

const USAGE: &str = "\
Usage: scale [OPTION]...

The brokers are in three racks, and the first one of each rack is also a controller. Each replica needs 16 KiB and
four inodes in TMPDIR, and 32 KiB and eight inodes with --shutdown.

  --brokers N      1, or at least 3. The default is 3.
  --partitions N   Each has a replica in every rack. The default is 10,000.
  --connections N  The client connections to all brokers together. The default is 0. A broker's connections
                   and its up to 8,192 open segment files must fit into two thirds of `ulimit -Hn`.
  --idle S         The seconds over which the idle CPU usage is measured. The default is 10.
  --shutdown       Also measures the clean shutdown and startup of one broker.
  --floor          Only creates the same directories and files, without brokers.";

/// The time for the checkpoints that follow a write, which are not part of the idle cost.
const QUIET_DELAY: Duration = Duration::from_secs(6);

/// One in this many partitions is written while a rack is down.
const MISSED_STEP: usize = 10;

struct Options {
    brokers: usize,
    partitions: usize,
    connections: usize,
    idle: usize,
    shutdown: bool,
    floor: bool,
}

impl Options {
    fn parse(args: &[String]) -> Option<Self> {
        let shutdown = false;
        let floor = false;
        let mut options =
            Self { brokers: 3, partitions: 10_000, connections: 0, idle: 10, shutdown, floor };
        let mut args = args.iter();
        while let Some(name) = args.next() {
            match name.as_str() {
                "--brokers" => options.brokers = args.next()?.parse().ok()?,
                "--partitions" => options.partitions = args.next()?.parse().ok()?,
                "--connections" => options.connections = args.next()?.parse().ok()?,
                "--idle" => options.idle = args.next()?.parse().ok()?,
                "--shutdown" => options.shutdown = true,
                "--floor" => options.floor = true,
                _ => return None,
            }
        }
        (options.brokers == 1 || options.brokers >= nodes::RACKS).then_some(options)
    }
}

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    if let Some((connections::HOLD, args)) = args.split_first().map(|(it, rest)| (&**it, rest)) {
        connections::hold(args);
        return ExitCode::SUCCESS;
    }
    let Some(options) = Options::parse(&args) else {
        println!("{USAGE}");
        return ExitCode::FAILURE;
    };
    if options.floor {
        let replicas = options.partitions * options.brokers.min(nodes::RACKS);
        floor::measure(options.brokers, replicas / options.brokers);
    } else {
        measure(&options);
    }
    ExitCode::SUCCESS
}

fn measure(options: &Options) {
    let mut nodes = timed("Startup", || Nodes::start(options.brokers));
    report_memory("Empty", &mut nodes);
    let addresses = nodes.addresses();
    let mut connections =
        timed("Connecting", || Connections::open(&addresses, options.connections));
    report_memory("Connected", &mut nodes);
    let mut topics = timed("Creation", || Topics::create(&addresses[0], options.partitions));
    report_memory("Created", &mut nodes);
    timed("First write to all partitions", || topics.write(&addresses[0], 1));
    timed("Second write to all partitions", || topics.write(&addresses[0], 1));
    report_memory("Written", &mut nodes);
    report_idle(&mut nodes, Duration::from_secs(options.idle as u64));
    timed("One request on each connection", || connections.call_all());

    let rack = nodes.rack_of_active_controller();
    let killed = Instant::now();
    nodes.kill(rack);
    if let Some(survivor) = nodes.addresses().first() {
        topics.wait_until_served(survivor);
        let elapsed = killed.elapsed().as_secs_f64();
        println!(
            "New leaders serve after the loss of the active controller's rack: {elapsed:.2} s"
        );
        timed("Write to a tenth of the partitions", || topics.write(survivor, MISSED_STEP));
    }
    restart("after kill -9", &mut nodes, &topics);
    report_memory("Restarted", &mut nodes);
    if options.shutdown {
        timed("Clean shutdown of one broker", || nodes.stop_last());
        restart("after a clean shutdown", &mut nodes, &topics);
    }
}

fn restart(cause: &str, nodes: &mut Nodes, topics: &Topics) {
    timed(&format!("In sync {cause}"), || {
        timed(&format!("Ready {cause}"), || nodes.start_stopped());
        topics.wait_until_in_sync(&nodes.addresses()[0]);
    });
}

/// Runs `step` and prints its duration.
fn timed<T>(name: &str, step: impl FnOnce() -> T) -> T {
    let started = Instant::now();
    let result = step();
    println!("{name}: {:.2} s", started.elapsed().as_secs_f64());
    result
}

fn report_memory(state: &str, nodes: &mut Nodes) {
    let pids = nodes.pids();
    let most = |read: fn(u32) -> f64| pids.iter().map(|pid| read(*pid)).fold(0.0, f64::max);
    let now = most(resident_mb);
    let peak = most(peak_resident_mb);
    println!("{state}: the highest RSS is {now:.0} MB, and the highest peak {peak:.0} MB");
}

fn report_idle(nodes: &mut Nodes, duration: Duration) {
    if duration.is_zero() {
        return;
    }
    std::thread::sleep(QUIET_DELAY);
    let pids = nodes.pids();
    let before: Vec<f64> = pids.iter().map(|pid| cpu_seconds(*pid)).collect();
    std::thread::sleep(duration);
    let percent =
        |(pid, before): (&u32, f64)| (cpu_seconds(*pid) - before) / duration.as_secs_f64() * 100.0;
    let usage: Vec<f64> = pids.iter().zip(before).map(percent).collect();
    let mean = usage.iter().sum::<f64>() / usage.len() as f64;
    let most = usage.iter().copied().fold(0.0, f64::max);
    println!("Idle: {mean:.2} % of a core per broker, and at most {most:.2} %");
}
