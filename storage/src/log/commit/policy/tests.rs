//! Runs the policy against models of disks and producers. Times are in microseconds.

use super::*;

#[derive(Clone, Copy)]
struct Model {
    journal_fsync: u64,
    segment_fsync: u64,
    megabytes_per_second: u64,
    logs: usize,
    batch_bytes: u64,
    /// The time in which the producer sends one request.
    request: u64,
    /// Whether the producer has at most five requests in flight. Otherwise, it sends at a fixed rate.
    is_limited: bool,
}

/// One partition and a default producer on a cloud volume, where the fsync of an append needs two round trips.
const CLOUD: Model = Model {
    journal_fsync: 2000,
    segment_fsync: 4500,
    megabytes_per_second: 125,
    logs: 1,
    batch_bytes: 16_000,
    request: 100,
    is_limited: true,
};

/// Returns the percentages of 10,000 commits that used the segments and the delay. Every 37th commit stalls.
fn run(policy: &mut CommitPolicy, model: Model) -> (u32, u32) {
    let (mut segments, mut delays, mut queued, mut released) = (0, 0, 1, 4);
    for number in 0..10_000 {
        let (path, delay) = (policy.path(), policy.delay());
        let (awaited, timeout) = delay.unwrap_or((1, Duration::MAX));
        let missing = (awaited.div_ceil(model.logs) as u64).saturating_sub(queued);
        let in_time = u64::try_from(timeout.as_micros()).unwrap_or(u64::MAX) / model.request;
        let arrived = missing.min(in_time).max(u64::from(queued == 0));
        let requests = queued + arrived;
        let bytes = requests * model.batch_bytes * model.logs as u64;
        let transfer = bytes / model.megabytes_per_second;
        let duration = transfer
            + if number % 37 == 0 { 20_000 } else { 0 }
            + if path == CommitPath::Journal { model.journal_fsync } else { model.segment_fsync };
        queued =
            (duration / model.request).min(if model.is_limited { released - arrived } else { 999 });
        released = 5_u64.saturating_sub(queued);
        if path == CommitPath::Journal {
            policy.record_flush(bytes, Duration::from_micros(transfer));
        }
        policy.record_commit(CommitSample {
            summary: CommitSummary { bytes, logs: model.logs, path, ..CommitSummary::default() },
            gap: Duration::from_micros(arrived * model.request),
            duration: Duration::from_micros(duration),
            has_delay_expired: missing > in_time,
            requests: (requests + queued) as usize * model.logs,
        });
        segments += u32::from(path == CommitPath::Segments);
        delays += u32::from(delay.is_some());
    }
    (segments / 100, delays / 100)
}

#[test]
fn the_path_follows_the_bottleneck_of_the_disk() {
    let mut policy = CommitPolicy::default();
    let mut segments = |model| run(&mut policy, model).0;
    assert!(segments(CLOUD) < 5, "the latency is the limit");
    assert!(segments(Model { logs: 12, ..CLOUD }) > 75, "the bandwidth is the limit");
    assert!(
        segments(Model { logs: 12, segment_fsync: 40_000, ..CLOUD }) < 25,
        "IOPS are the limit"
    );
}

#[test]
fn small_batches_and_many_logs_never_leave_the_journal() {
    let free = Model { segment_fsync: 0, ..CLOUD };
    assert_eq!(run(&mut CommitPolicy::default(), Model { batch_bytes: 1000, ..free }).0, 0);
    assert_eq!(run(&mut CommitPolicy::default(), Model { logs: 100, ..free }).0, 0);
}

#[test]
fn commits_are_delayed_only_while_that_raises_the_throughput() {
    let delays = |model| run(&mut CommitPolicy::default(), model).1;
    assert!(delays(CLOUD) > 90);
    let at_fixed_rate = delays(Model { is_limited: false, batch_bytes: 100, ..CLOUD });
    assert!(at_fixed_rate < 5, "{at_fixed_rate} %");
    let overlapping = delays(Model { journal_fsync: 50, logs: 100, request: 8000, ..CLOUD });
    assert!(overlapping < 5, "{overlapping} %");
}

/// A delay that waits for two periodic requests never expires, and costs no throughput.
#[test]
fn a_mostly_idle_disk_ends_the_delay() {
    let mut policy = CommitPolicy::default();
    run(&mut policy, CLOUD);
    let commits = (0..10_000).map(|_| {
        let periods = if policy.delay.is_on() { 2 } else { 1 };
        policy.record_commit(CommitSample {
            summary: CommitSummary {
                bytes: 30_000 * periods,
                logs: 12,
                ..CommitSummary::default()
            },
            gap: Duration::from_millis(5 * periods - 2),
            duration: Duration::from_millis(2),
            has_delay_expired: false,
            requests: 12 * periods as usize,
        });
        periods
    });
    assert!(commits.skip(5000).filter(|periods| *periods == 2).count() < 250);
}

#[test]
fn a_single_request_is_never_delayed() {
    let mut policy = CommitPolicy::default();
    run(&mut policy, CLOUD);
    assert!(policy.delay().is_some());
    let summary = CommitSummary { bytes: 100, logs: 1, ..CommitSummary::default() };
    policy.record_commit(CommitSample { summary, requests: 1, ..CommitSample::default() });
    assert_eq!(policy.delay(), None);
}
