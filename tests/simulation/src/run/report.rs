//! The output of a run: its log and its result.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display, Write as _};
use std::sync::LazyLock;

use parking_lot::Mutex;
use tokio::sync::watch;
use tracing::field::Field;
use tracing::{Event, Level, Metadata, Subscriber, span};
use tracing_subscriber::filter::Targets;

use crate::kernel::{self, CLIENTS, MachineId};

/// The prefixes of the lines that the parent process reads.
pub(crate) const FAILED: &str = "FAILED: ";
pub(crate) const COUNT: &str = "count: ";

pub(crate) const SIMULATED_SECONDS: &str = "simulated seconds";

/// The node that has logged most recently. A log message marks a change of state, which is a good time for a fault.
pub(super) static LAST_LOGGER: LazyLock<watch::Sender<MachineId>> =
    LazyLock::new(|| watch::Sender::new(CLIENTS));

static COUNTS: Mutex<BTreeMap<&str, u64>> = Mutex::new(BTreeMap::new());

/// The part of a failure message that names the current step.
static STEP: Mutex<String> = Mutex::new(String::new());

/// The messages of the nodes that have truncated a log fully.
pub(super) static LOG_RESTARTS: Mutex<Vec<(MachineId, String)>> = Mutex::new(Vec::new());

/// Logs the start of a step, which a failure message then names.
pub(super) fn begin_step(name: impl Display) {
    tracing::info!("Step: {name}");
    let text = format!(", in {name} since {:.1}", kernel::now().as_secs_f64());
    *STEP.lock() = text;
}

/// Counts an event that shows that a workload or a check has done its work.
pub(super) fn count(name: &'static str) {
    *COUNTS.lock().entry(name).or_default() += 1;
}

/// Prints the counts and the hash of the trace, and exits.
pub(super) fn pass() -> ! {
    for (name, count) in &*COUNTS.lock() {
        println!("{COUNT}{count} {name}");
    }
    for (branch, count) in simulation_hooks::reached() {
        println!("{COUNT}{count} {branch}");
    }
    println!("{COUNT}{} {SIMULATED_SECONDS}", kernel::now().as_secs());
    println!("passed with the trace {:016x}", kernel::trace());
    kernel::exit(0)
}

/// Fails the run and exits, even if the plan permits data loss.
pub(super) fn fail(reason: impl Display) -> ! {
    let origin = if kernel::is_simulated() { origin() } else { "the kernel".to_owned() };
    let step = STEP.lock().clone();
    println!("{FAILED}{}{step}: {}", origin.trim_start(), reason.to_string().replace('\n', " "));
    kernel::exit(1)
}

fn origin() -> String {
    let seconds = kernel::now().as_secs_f64();
    match kernel::current_machine() {
        CLIENTS => format!("{seconds:8.4} client"),
        node => format!("{seconds:8.4} node {node}"),
    }
}

/// Makes each panic and each violated invariant fail the run, even if the node would contain it.
pub(super) fn install(printed: Targets) {
    node_common::logging::disable_announcements();
    std::panic::set_hook(Box::new(|panic| fail(panic)));
    tracing::subscriber::set_global_default(Log(printed)).expect("there is no other subscriber");
}

struct Log(Targets);

impl Log {
    fn is_printed(&self, metadata: &Metadata<'_>) -> bool {
        self.0.would_enable(metadata.target(), metadata.level())
    }
}

impl Subscriber for Log {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && (*metadata.level() <= Level::INFO || self.is_printed(metadata))
    }

    fn event(&self, event: &Event<'_>) {
        let level = *event.metadata().level();
        let text = || {
            let mut text = String::new();
            event.record(&mut |field: &Field, value: &dyn Debug| match field.name() {
                "message" => _ = write!(text, " {value:?}"),
                name => _ = write!(text, " {name}={value:?}"),
            });
            text
        };
        if self.is_printed(event.metadata()) {
            println!("{} {level}{}", origin(), text());
        }
        if level == Level::ERROR && text().contains("Invariant violated") {
            fail(text());
        }
        if level == Level::WARN && text().contains("Truncating the log fully") {
            let message = format!("{:.4}:{}", kernel::now().as_secs_f64(), text());
            LOG_RESTARTS.lock().push((kernel::current_machine(), message));
        }
        if level <= Level::INFO && kernel::current_machine() != CLIENTS {
            LAST_LOGGER.send_replace(kernel::current_machine());
        }
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        unreachable!("spans are disabled")
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}
