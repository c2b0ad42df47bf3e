//! Metrics for completed transactions and for transactions that block consumers.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use node_common::prometheus::exposition::Exposition;

/// The transaction counters of this broker.
#[derive(Debug, Default)]
pub struct TransactionMetrics {
    committed: AtomicU64,
    aborted: AtomicU64,
    stale_markers: AtomicU64,
}

impl TransactionMetrics {
    /// Counts a transaction whose markers have all been written.
    pub fn ended(&self, committed: bool) {
        let counter = if committed { &self.committed } else { &self.aborted };
        counter.fetch_add(1, Relaxed);
    }

    /// Counts a marker that this broker rejected because of its fence.
    pub fn stale_marker(&self) {
        self.stale_markers.fetch_add(1, Relaxed);
    }

    pub(crate) fn collect(&self, out: &mut Exposition) {
        out.counter(
            "barnabas_stale_transaction_markers_total",
            "Transaction markers that were rejected because they were delayed, duplicated or sent for \
             another leader epoch. A few are normal during a leader change.",
            &[],
            self.stale_markers.load(Relaxed),
        );
        for (result, counter) in [("commit", &self.committed), ("abort", &self.aborted)] {
            let help = "Transactions whose markers have all been written. Aborts include timeouts. A new \
                 coordinator resends the latest markers and counts those transactions again.";
            let labels = [("result", result)];
            out.counter("barnabas_transactions_total", help, &labels, counter.load(Relaxed));
        }
    }
}
