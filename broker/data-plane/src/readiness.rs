//! The readiness of a node, which `/readyz`, `barnabas health --ready` and the metrics report.
//!
//! A rolling restart stops the next node as soon as this one is ready. A broker therefore becomes ready only after it
//! has rejoined the ISR of each of its partitions once since startup. Later ISR changes do not affect readiness, because
//! one slow broker must not take the others out of service.
//!
//! A background task follows the ISRs and ends when none remains, so the cost of a probe does not depend on the number
//! of partitions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use broker_replication::node::NodeContext;
use broker_replication::{Partition, ReplicaManager};
use controller::{ControllerState, MetadataImage};
use node_common::task::spawn;
use parking_lot::Mutex;
use protocol_codec::BrokerId;
use storage::TopicPartition;

/// The interval between checks of the partitions that this broker has not rejoined yet.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The reason why a node is not ready. Its `Display` text is sent to unauthenticated Kafka connections, so it must not
/// contain the name of a topic or any other resource.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotReady {
    #[error("this node knows no active controller")]
    NoController,
    #[error("this node has not caught up with the metadata quorum")]
    MetadataBehind,
    #[error("this node has a new metadata directory and has not become a voter again")]
    NotVoting,
    #[error("this node is fenced or shutting down")]
    Fenced,
    #[error("this broker is starting")]
    Starting,
    #[error("the topics of barnabas.create.topics do not exist yet; see the log of this broker")]
    CreatingTopics,
    /// `barnabas doctor` recognizes this reason by the word JWKS.
    #[error("this node has not loaded the JWKS of its identity provider; see its log")]
    NoOauthKeys,
    #[error(
        "this broker has not rejoined the ISR of all its partitions since startup: {remaining} remaining"
    )]
    CatchingUp { remaining: usize, example: TopicPartition },
}

impl NotReady {
    /// Returns the reason with the name of a remaining partition, if there is one. It is meant for the log and for
    /// clients that may read `/metrics`, which lists all partitions.
    pub fn with_example(&self) -> String {
        match self {
            Self::CatchingUp { example, .. } => format!("{self}, such as {example}"),
            _ => self.to_string(),
        }
    }
}

/// The progress of a broker in rejoining its ISRs.
#[derive(Debug)]
pub struct Readiness {
    rejoined: Mutex<Result<(), NotReady>>,
    has_initial_topics: AtomicBool,
}

impl Default for Readiness {
    fn default() -> Self {
        Self {
            rejoined: Mutex::new(Err(NotReady::Starting)),
            has_initial_topics: AtomicBool::new(false),
        }
    }
}

/// The ISR membership of a local replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum IsrState {
    /// The replica is in the ISR, or readiness no longer depends on it.
    Done,
    CatchingUp,
    /// The replica cannot catch up until the partition has a leader.
    Leaderless,
}

impl Readiness {
    /// Checks whether the node is ready.
    ///
    /// # Errors
    /// The first condition that the node does not meet.
    pub fn check(&self, node: &NodeContext) -> Result<(), NotReady> {
        let controller = &node.controller;
        if controller.leader().is_none() {
            return Err(NotReady::NoController);
        }
        if *controller.state().borrow() != ControllerState::Ready {
            return Err(NotReady::MetadataBehind);
        }
        let image = node.image();
        let local = controller.local_voter();
        // The quorum still counts the previous directory, so it cannot lose another voter.
        let voters = &image.voters.voters;
        if node.config().roles.is_controller()
            && !voters.contains(&local)
            && voters.iter().any(|voter| voter.node_id == local.node_id)
        {
            return Err(NotReady::NotVoting);
        }
        if !node.config().roles.is_broker() {
            return Ok(());
        }
        if !image.brokers.is_active(node.node_id) {
            return Err(NotReady::Fenced);
        }
        self.rejoined.lock().clone()?;
        if !self.has_initial_topics.load(Ordering::Acquire) {
            return Err(NotReady::CreatingTopics);
        }
        Ok(())
    }

    /// Records that all topics of `barnabas.create.topics` exist. Deleting one later does not affect readiness.
    pub fn set_initial_topics_created(&self) {
        self.has_initial_topics.store(true, Ordering::Release);
    }

    /// Returns the number of partitions whose ISR the broker must still rejoin. It is 0 until the broker is unfenced.
    pub fn remaining(&self) -> usize {
        match *self.rejoined.lock() {
            Err(NotReady::CatchingUp { remaining, .. }) => remaining,
            _ => 0,
        }
    }

    /// Starts following the ISRs of an unfenced broker. If it has nothing to catch up, it is ready when this returns.
    pub fn track(self: &Arc<Self>, node: &Arc<NodeContext>, replicas: &Arc<ReplicaManager>) {
        let mut pending = None;
        if self.update(&mut pending, node, replicas) {
            return;
        }
        if let Err(reason) = &*self.rejoined.lock() {
            tracing::info!("The readiness probe fails for now, because {}", reason.with_example());
        }
        let readiness = self.clone();
        let node = node.clone();
        let replicas = replicas.clone();
        spawn(async move {
            while !readiness.update(&mut pending, &node, &replicas) {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
            tracing::info!("This broker has rejoined the ISR of its partitions and is ready");
        });
    }

    /// Removes the rejoined partitions from `pending`, and returns whether the wait is over. `pending` is `None` until
    /// the metadata is current.
    fn update(
        &self,
        pending: &mut Option<Vec<Arc<Partition>>>,
        node: &NodeContext,
        replicas: &ReplicaManager,
    ) -> bool {
        let image = node.image();
        // Older metadata may list the previous process in an ISR. The registration removes it from all shared ISRs.
        if !replicas.is_serving(&image) {
            return false;
        }
        let pending =
            pending.get_or_insert_with(|| replicas.topics().partitions().cloned().collect());
        let mut remaining = 0;
        let mut example = None;
        pending.retain(|partition| {
            let state = isr_state(&image, partition, node.node_id);
            if state == IsrState::CatchingUp {
                remaining += 1;
                example.get_or_insert_with(|| partition.topic_partition().clone());
            }
            state != IsrState::Done
        });
        *self.rejoined.lock() =
            example.map_or(Ok(()), |example| Err(NotReady::CatchingUp { remaining, example }));
        remaining == 0
    }
}

fn isr_state(image: &MetadataImage, partition: &Partition, broker_id: BrokerId) -> IsrState {
    let topic = image.topics.by_id(&partition.topic_id());
    let index = partition.topic_partition().partition;
    let Some(registration) = topic.and_then(|topic| topic.partition(index)) else {
        return IsrState::Done;
    };
    let is_done = registration.isr.contains(&broker_id)
        || !registration.has_replica(broker_id)
        // A throttled reassignment can take days, and the partition has its full set of replicas without this one.
        || registration.adding_replicas.contains(&broker_id)
        // An offline replica returns only with a restart, and the other directories can serve clients.
        || partition.is_offline();
    match registration.leader {
        _ if is_done => IsrState::Done,
        Some(_) => IsrState::CatchingUp,
        // The next leader may be a broker that is started only after this one is ready.
        None => IsrState::Leaderless,
    }
}
