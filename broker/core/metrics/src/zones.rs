//! The bytes of records that this broker sends to other racks, for which most clouds charge.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use node_common::prometheus::exposition::Exposition;

/// The traffic to the readers whose rack is known and differs from this broker's. Produce requests carry no rack.
#[derive(Debug, Default)]
pub struct CrossZoneMetrics {
    /// Excludes the records that go through the bucket.
    pub replication: AtomicU64,
    pub consumers: AtomicU64,
}

impl CrossZoneMetrics {
    pub(crate) fn collect(&self, out: &mut Exposition) {
        let help = "Bytes of records sent to followers, and to consumers with client.rack, in other racks.";
        for (traffic, bytes) in [("replication", &self.replication), ("consumers", &self.consumers)]
        {
            out.counter(
                "barnabas_cross_zone_bytes_total",
                help,
                &[("traffic", traffic)],
                bytes.load(Relaxed),
            );
        }
    }
}
