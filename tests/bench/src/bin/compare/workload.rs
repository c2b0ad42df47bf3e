//! The group `workload`, which runs [`bench::workload`] on three nodes.
//!
//! The builds run one after the other, because even an idle cluster would add to the latency of another. Kafka is left
//! out, because the rate is too low to warm it up.

use std::time::Duration;

use bench::chart::number;
use bench::workload::Event::{Acknowledged, Consumed, Sent};
use bench::workload::Phase::{ColdCatchUp, Steady, WarmCatchUp};
use bench::workload::{self, BROKER_CONFIGS, Interval, Options, Report};

use crate::deployment::Deployment;
use crate::idle::CPU_PERCENT;
use crate::results::Contestant;
use crate::run::Run;
use crate::scenarios::{MB_PER_SECOND, P50, P99, RSS};

const COLD: &str = "Producers during a catch-up from the disk";
const TO_STEADY: &str = "p99 relative to no catch-up";

/// Retention deletes the first segments only after this time.
const WARM_UP: Duration = Duration::from_secs(10);

/// The duration of the steady phase, as a multiple of the duration of other measurements.
const STEADY_DURATIONS: u32 = 12;

pub(crate) fn compare(run: &mut Run<'_>) {
    let rate = run.options.rate;
    let steady = run.options.duration * STEADY_DURATIONS;
    let note = format!(
        "The rate is {} records/s, and the steady phase lasts {} s.",
        number(rate.into()),
        steady.as_secs()
    );
    run.table.notes.push(note);
    let options = Options { rate, warm_up: WARM_UP, steady, interval: steady / 3 };
    for (contestant, _) in run.builds() {
        run.attempt(contestant.title(), |run| measure(run, contestant, &options));
    }
}

/// Runs the workload on a new cluster and adds the results to the table.
fn measure(run: &mut Run<'_>, contestant: Contestant, options: &Options) {
    let cluster = Deployment::three_nodes_with(run.binary(contestant).as_deref(), BROKER_CONFIGS);
    run.progress(&format!("{}: started", contestant.key()));
    let report = workload::run(&cluster.brokers(), options);
    for interval in &report.intervals {
        run.progress(&format!("{}: {}", contestant.key(), describe(&report, interval)));
    }
    add_steady_phase(run, contestant, &report);
    add_catch_up(run, contestant, &report);
    for failure in report.failures() {
        run.has_failed = true;
        run.table.notes.push(format!("The run of {} is invalid: {failure}.", contestant.title()));
    }
}

fn add_steady_phase(run: &mut Run<'_>, contestant: Contestant, report: &Report) {
    for (key, name, event) in [
        ("publish", "Publish latency", Acknowledged),
        ("end-to-end", "End-to-end latency", Consumed),
    ] {
        let samples = [(P50, 50.0), (P99, 99.0), ("p99.9 ms", 99.9)]
            .map(|(unit, percent)| (unit, report.phase_ms(Steady, event, percent)));
        run.add(contestant, key, name, &samples);
    }
    let brokers = [
        (CPU_PERCENT, 100.0 * report.per_second(Steady, |interval| interval.broker_cpu_seconds)),
        (RSS, report.final_resident_mb()),
        ("deleted segments", report.total(Steady, |interval| interval.deleted_segments as f64)),
    ];
    run.add(contestant, "brokers", "Brokers", &brokers);
    let clients = [
        (CPU_PERCENT, 100.0 * report.per_second(Steady, |interval| interval.client_cpu_seconds)),
        ("send delay p99 ms", report.phase_ms(Steady, Sent, 99.0)),
    ];
    run.add(contestant, "clients", "Clients", &clients);
}

fn add_catch_up(run: &mut Run<'_>, contestant: Contestant, report: &Report) {
    let [warm_rate, cold_rate] = report.catch_up_rates();
    for (key, producers, consumer, phase, rate) in [
        (
            "warm",
            "Producers during a catch-up from the page cache",
            "Catch-up from the page cache",
            WarmCatchUp,
            warm_rate,
        ),
        ("cold", COLD, "Catch-up from the disk", ColdCatchUp, cold_rate),
    ] {
        let p99 = report.phase_ms(phase, Acknowledged, 99.0);
        let samples = [
            (P99, p99),
            (TO_STEADY, p99 / report.phase_ms(Steady, Acknowledged, 99.0)),
            ("send delay p99 ms", report.phase_ms(phase, Sent, 99.0)),
        ];
        run.add(contestant, key, producers, &samples);
        let from_disk = report.per_second(phase, |interval| interval.disk_read_mb).round();
        run.add(
            contestant,
            key,
            consumer,
            &[(MB_PER_SECOND, rate), ("MB/s from the disk", from_disk)],
        );
    }
}

fn describe(report: &Report, interval: &Interval) -> String {
    let ms = |event, percent| number(report.interval_ms(interval, event, percent));
    format!(
        "{:?} until {:.0} s: publish p50 {} and p99 {} ms, end-to-end p99 {} ms, \
         brokers {:.0} % and {:.0} MB, clients {:.0} %",
        interval.phase,
        interval.time.end.as_secs_f64(),
        ms(Acknowledged, 50.0),
        ms(Acknowledged, 99.0),
        ms(Consumed, 99.0),
        cpu_percent(interval.broker_cpu_seconds, interval),
        interval.resident_mb,
        cpu_percent(interval.client_cpu_seconds, interval),
    )
}

fn cpu_percent(cpu_seconds: f64, interval: &Interval) -> f64 {
    100.0 * cpu_seconds / interval.seconds()
}
