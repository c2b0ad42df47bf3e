//! Samples the resources and latencies of each node, and writes them to `samples.csv` and `soak.svg` as they come.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use bench::timeline::{Line, Panel, Timeline};
use tests::cluster::NODES;
use tests::load::measure::median;

use crate::deployment::Deployment;
use crate::options::Options;
use crate::workload::Run;

/// The number of samples in a run, unless they would be less than a second apart.
const SAMPLES: u32 = 240;

/// The title and the unit of each quantity of a node, in the order of [`Recorder::measure`].
const QUANTITIES: [(&str, &str); 7] = [
    ("Anonymous memory", "MB"),
    ("File descriptors", "count"),
    ("Threads", "count"),
    ("Median produce latency", "ms"),
    ("Median end-to-end latency", "ms"),
    ("Highest end-to-end latency", "ms"),
    ("Local disk", "MB"),
];

pub(crate) struct Recorder {
    output: PathBuf,
    data: [PathBuf; 3],
    bucket: PathBuf,
    nodes: Mutex<[NodeState; 3]>,
    timeline: Mutex<Timeline>,
}

/// The process of a node, and the latencies in ms that it has served since the previous sample.
#[derive(Default)]
struct NodeState {
    pid: u32,
    produce: Vec<f64>,
    end_to_end: Vec<f64>,
}

impl Recorder {
    pub(crate) fn new(deployment: &mut Deployment, options: &Options) -> Self {
        let lines = || NODES.map(|id| Line::new(&format!("node {id}"))).into();
        let panel = |(title, unit)| Panel { title, unit, lines: lines() };
        let mut panels = Vec::from(QUANTITIES.map(panel));
        panels.push(Panel { title: "Bucket", unit: "MB", lines: vec![Line::new("cluster")] });
        let timeline = Timeline {
            generator: "soak",
            description: "The resources and latencies of three Barnabas nodes under churn and faults.",
            note: format!(
                "Vertical lines mark the faults. Node {} is paused, but never restarted.",
                deployment.survivor
            ),
            panels,
            marks: Vec::new(),
        };
        let recorder = Self {
            output: options.output.clone(),
            data: NODES.map(|id| deployment.cluster.data_of(id)),
            bucket: deployment.bucket.path(),
            nodes: Mutex::default(),
            timeline: Mutex::new(timeline),
        };
        recorder.set_processes(deployment);
        recorder
    }

    pub(crate) fn set_processes(&self, deployment: &mut Deployment) {
        for (node, id) in lock(&self.nodes).iter_mut().zip(NODES) {
            node.pid = deployment.cluster.broker(id).process().pid();
        }
    }

    pub(crate) fn add_produce_latency(&self, node: usize, latency: Duration) {
        lock(&self.nodes)[node].produce.push(latency.as_secs_f64() * 1e3);
    }

    pub(crate) fn add_end_to_end_latency(&self, node: usize, latency: Duration) {
        lock(&self.nodes)[node].end_to_end.push(latency.as_secs_f64() * 1e3);
    }

    pub(crate) fn add_fault(&self, time: Duration) {
        lock(&self.timeline).marks.push(time.as_secs_f64());
    }

    pub(crate) fn sample_until_end(&self, run: &Run<'_>) {
        let mut csv = File::create(self.output.join("samples.csv")).expect("a writable file");
        writeln!(csv, "seconds,quantity,unit,series,value").expect("a writable file");
        let interval = (run.options.duration / SAMPLES).max(Duration::from_secs(1));
        let mut next = Duration::ZERO;
        while run.sleep_until(next) {
            next += interval;
            let seconds = run.elapsed().as_secs_f64();
            let nodes = [0, 1, 2].map(|it| self.measure(it));
            let values = (0..QUANTITIES.len()).flat_map(|index| nodes.map(|node| node[index]));
            let mut values = values.chain([disk_mb(&self.bucket)]);
            let mut timeline = lock(&self.timeline);
            let mut rows = String::new();
            for Panel { title, unit, lines } in &mut timeline.panels {
                for line in lines {
                    let Some(value) = values.next().flatten() else { continue };
                    rows += &format!("{seconds:.0},{title},{unit},{},{value:.3}\n", line.name);
                    line.points.push((seconds, value));
                }
            }
            csv.write_all(rows.as_bytes()).expect("a writable file");
            fs::write(self.output.join("soak.svg"), timeline.svg()).expect("a writable file");
        }
    }

    /// Returns the [`QUANTITIES`] of a node. Some are missing while it is stopped or leads no measured partition.
    fn measure(&self, index: usize) -> [Option<f64>; QUANTITIES.len()] {
        let NodeState { pid, produce, end_to_end } = {
            let node = &mut lock(&self.nodes)[index];
            std::mem::replace(node, NodeState { pid: node.pid, ..NodeState::default() })
        };
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        let field = |name: &str| -> Option<f64> {
            let value = status.lines().find_map(|line| line.strip_prefix(name))?;
            value.split_whitespace().next()?.parse().ok()
        };
        // The median of fewer records could be the one that a pause has delayed.
        let typical = |all: &[f64]| (all.len() >= 3).then(|| median(all));
        [
            field("RssAnon:").map(|kib| kib * 1024.0 / 1e6),
            fs::read_dir(format!("/proc/{pid}/fd")).ok().map(|files| files.count() as f64),
            field("Threads:"),
            typical(&produce),
            typical(&end_to_end),
            end_to_end.iter().copied().reduce(f64::max),
            disk_mb(&self.data[index]),
        ]
    }

    /// Prints the mean and the slope of each series over the second half of the run.
    pub(crate) fn print_slopes(&self) {
        println!(
            "\n| Second half of the run | Series | Mean | Change per hour |\n|---|---|---|---|"
        );
        for Panel { title, unit, lines } in &lock(&self.timeline).panels {
            for Line { name, points } in lines {
                let (mean, slope) = fit(&points[points.len() / 2..]);
                println!("| {title} ({unit}) | {name} | {mean:.1} | {:+.1} |", 3600.0 * slope);
            }
        }
    }
}

/// Returns the mean of the values, and the slope of their least-squares line.
fn fit(points: &[(f64, f64)]) -> (f64, f64) {
    let mean = |term: &dyn Fn(f64, f64) -> f64| {
        points.iter().map(|(x, y)| term(*x, *y)).sum::<f64>() / points.len() as f64
    };
    let mean_x = mean(&|x, _| x);
    let mean_y = mean(&|_, y| y);
    let covariance = mean(&|x, y| (x - mean_x) * (y - mean_y));
    (mean_y, covariance / mean(&|x, _| (x - mean_x).powi(2)))
}

/// Returns the allocated size of a file or a directory, or `None` if it does not exist.
fn disk_mb(path: &Path) -> Option<f64> {
    let own = fs::metadata(path).ok()?.blocks() as f64 * 512.0 / 1e6;
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    Some(own + entries.filter_map(|entry| disk_mb(&entry.path())).sum::<f64>())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no holder panics")
}
