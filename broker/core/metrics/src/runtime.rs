//! The idle share of the worker threads, under the names of Kafka's two thread pools.
//!
//! The same threads read requests and handle them, so both names have the same value. Tokio measures the busy time
//! anyway, so the request path does no extra work.

use std::time::{Duration, Instant};

use node_common::prometheus::exposition::Exposition;
use node_common::prometheus::rate::RateCounter;
use tokio::runtime::Handle;

/// Reports how idle the worker threads of the current runtime were recently.
#[derive(Debug)]
pub struct WorkerIdleness {
    busy_us: RateCounter,
}

impl WorkerIdleness {
    pub fn new(now: Instant) -> Self {
        Self { busy_us: RateCounter::new(now) }
    }

    pub fn collect(&self, now: Instant, out: &mut Exposition) {
        let Ok(runtime) = Handle::try_current().map(|handle| handle.metrics()) else { return };
        let workers = runtime.num_workers();
        let busy: Duration =
            (0..workers).map(|index| runtime.worker_total_busy_duration(index)).sum();
        self.busy_us.advance_to(u64::try_from(busy.as_micros()).unwrap_or(u64::MAX));
        let idle = 1.0 - self.busy_us.per_second(now) / 1e6 / workers as f64;
        for name in [
            "kafka_network_socketserver_networkprocessoravgidle_percent",
            "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
        ] {
            let help = "Recent idle share of the worker threads, from 0 to 1.";
            out.gauge(name, help, &[], idle.max(0.0));
        }
    }
}
