//! Detects network faults between this broker, the active controller and the other brokers.
//!
//! `detector` is the pure failure detector. The task in [`crate::connectivity_monitor`] advances it and probes
//! unresponsive brokers.
//!
//! A broker that reaches the controller reports its unreachable peers with each heartbeat, and the controller moves
//! leaders and shrinks ISRs (`controller::broken_links`). A broker that does not reach the controller has to decide
//! by itself; see `broker_data_plane::isolation`.

pub(crate) mod detector;

use std::sync::atomic::{AtomicBool, Ordering};

use broker_config::BrokerConfig;
use controller::command::LinkReport;
use protocol_codec::BrokerId;
use tokio::sync::watch;

pub use detector::ConnectivityStatus;
use detector::FailureDetector;

use crate::lock::{Mutex, MutexGuard, rank};

/// The state of this broker's connections to the rest of the cluster.
#[derive(Debug)]
pub struct Connectivity {
    pub(crate) detector: Mutex<FailureDetector>,
    pub(crate) status: watch::Sender<ConnectivityStatus>,
    pub is_isolated: AtomicBool,
    /// See [`Connectivity::lock_roles`].
    pub roles: Mutex<(), rank::Roles>,
    /// See [`LinkReport::waits_for_followers`].
    waits_for_followers: bool,
}

impl Connectivity {
    /// Returns the state of a broker that has not noticed any fault.
    pub fn new(config: &BrokerConfig) -> Self {
        let heartbeat_ms = i64::try_from(config.controller.broker_heartbeat_interval_ms);
        let session_ms = config.controller.broker_session_timeout_ms;
        Self {
            detector: Mutex::new(FailureDetector::new(
                session_ms,
                heartbeat_ms.unwrap_or(session_ms),
            )),
            status: watch::Sender::new(ConnectivityStatus::default()),
            is_isolated: AtomicBool::new(false),
            roles: Mutex::new(()),
            waits_for_followers: config.replication.is_lag_time_configured,
        }
    }

    /// Records a response from another broker's inter-broker listener.
    pub fn broker_responded(&self, broker_id: BrokerId) {
        self.detector.lock().broker_responded(broker_id);
    }

    /// Records a heartbeat response. The local metadata must already be as recent as that response.
    pub fn controller_responded(&self, is_fenced: bool) {
        self.detector.lock().controller_responded(is_fenced);
    }

    /// Returns the report for the next heartbeat.
    pub fn report(&self) -> LinkReport {
        let unreachable = self.detector.lock().reportable();
        LinkReport { unreachable, waits_for_followers: self.waits_for_followers }
    }

    /// Returns a receiver for the status, which is updated twice a second.
    pub fn subscribe(&self) -> watch::Receiver<ConnectivityStatus> {
        self.status.subscribe()
    }

    /// Returns the number of active brokers that this broker cannot reach.
    pub fn unreachable_count(&self) -> usize {
        self.status.borrow().unreachable.len()
    }

    /// Returns whether an active broker has stopped responding to this one.
    pub fn is_unreachable(&self, broker_id: BrokerId) -> bool {
        self.status.borrow().unreachable.contains(&broker_id)
    }

    /// Waits until [`Connectivity::is_unreachable`] is true.
    pub async fn until_unreachable(&self, broker_id: BrokerId) {
        let mut status = self.subscribe();
        // The sender lives as long as `self`, so this cannot fail.
        let _status = status.wait_for(|status| status.unreachable.contains(&broker_id)).await;
    }

    /// Returns whether this broker has lost both the controller and other brokers; see `broker_data_plane::isolation`.
    #[inline]
    pub fn is_isolated(&self) -> bool {
        self.is_isolated.load(Ordering::Acquire)
    }

    /// Keeps `broker_data_plane::isolation` from suspending or resuming partitions while a metadata change assigns their roles.
    pub fn lock_roles(&self) -> MutexGuard<'_, (), rank::Roles> {
        self.roles.lock()
    }
}
