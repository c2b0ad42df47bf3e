//! Rejects the requests of a transactional producer on a connection that it has replaced.
//!
//! Before transaction version 2 (KIP-890), no field of a request identifies its transaction, so a late one would act on
//! the next transaction (KAFKA-17754). But a client that gives up on a request also gives up its connection. The broker
//! therefore remembers each producer's newest connection, and rejects requests on older ones with a retriable error.
//!
//! A pool or a proxy can still use an older connection. It proves that by repeating a rejected request, which needs the
//! response. The connection is then accepted until the producer uses an even newer one.
//!
//! Nothing is stored, because a restart closes all connections. The state belongs to the broker, so it outlasts a change
//! of the leader or the coordinator.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

use broker_coordinator::transaction::state::ProducerIdAndEpoch;
use broker_security::context::RequestContext;
use parking_lot::Mutex;
use protocol_codec::{ErrorCode, Uuid};
use storage::producer_state::BATCHES_RETAINED;

/// The number of locks, which keeps producers from waiting for each other.
const SHARDS: usize = 16;

/// A shard remembers at least this many recent routes, and at most twice as many.
const ROUTES_MIN: usize = 7_000;

/// The number of streams whose rejected requests one connection remembers.
const STREAMS_MAX: usize = 256;

/// A request within a transaction.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TxnRequest {
    /// AddPartitionsToTxn, AddOffsetsToTxn or EndTxn.
    Coordinator,
    /// TxnOffsetCommit.
    OffsetCommit,
    /// One batch of a Produce request.
    Batch { topic_id: Uuid, partition: i32, sequence: i32 },
}

/// The newest connection of each route. A route is one kind of [`TxnRequest`] of one producer epoch, because clients have
/// a separate connection for each kind.
#[derive(Debug, Default)]
pub struct ProducerConnections {
    shards: [Mutex<Routes>; SHARDS],
    hasher: RandomState,
}

/// Connection IDs, which increase in the order of acceptance, by the hash of a route.
#[derive(Debug, Default)]
struct Routes {
    recent: HashMap<u64, u64>,
    older: HashMap<u64, u64>,
}

/// The evidence that the client still reads the responses of a replaced connection.
#[derive(Debug, Default)]
struct Liveness {
    /// The connection was alive after the one with this ID was accepted.
    proven_after: u64,
    /// The first sequence and the number of the rejected requests in each stream, which is an API or a partition.
    rejected: HashMap<u64, (i32, usize)>,
    /// The number of rejected requests for which `rejected` had no room.
    overflows: u64,
}

impl ProducerConnections {
    /// Records that the producer uses the connection of `context`. The caller has authorized `transactional_id`.
    ///
    /// # Errors
    /// The request may be late. Clients retry after the error without looking for another broker.
    pub(crate) fn admit(
        &self,
        context: &RequestContext,
        transactional_id: &str,
        producer: ProducerIdAndEpoch,
        request: TxnRequest,
    ) -> Result<(), ErrorCode> {
        let connection = &context.connection;
        let kind = std::mem::discriminant(&request);
        let route = self.hasher.hash_one((transactional_id, producer.id, producer.epoch, kind));
        let newest = self.shards[route as usize % SHARDS].lock().raise(route, connection.id);
        if newest == connection.id {
            return Ok(());
        }
        let (partition, sequence, error) = match request {
            TxnRequest::Batch { topic_id, partition, sequence } => {
                (Some((topic_id, partition)), sequence, ErrorCode::NotEnoughReplicas)
            }
            _ => (None, 0, ErrorCode::CoordinatorLoadInProgress),
        };
        let stream = self.hasher.hash_one((route, newest, context.api_key as i16, partition));
        let mut liveness = connection.extensions.get::<Mutex<Liveness>>().lock();
        let is_first = liveness.rejected.is_empty();
        if liveness.is_proven(newest, stream, sequence) {
            return Ok(());
        }
        if is_first {
            tracing::info!(
                client = %connection.peer, %transactional_id, api = ?context.api_key,
                "Rejected a request that may be late, because its producer has used a newer connection. A client \
                 that still uses this connection retries it"
            );
        }
        Err(error)
    }
}

impl Routes {
    /// Records a connection of `route`, and returns its newest one.
    fn raise(&mut self, route: u64, connection: u64) -> u64 {
        if self.recent.len() >= ROUTES_MIN {
            self.older = std::mem::take(&mut self.recent);
        }
        let newest =
            self.recent.entry(route).or_insert_with(|| self.older.remove(&route).unwrap_or(0));
        *newest = connection.max(*newest);
        *newest
    }
}

impl Liveness {
    /// Returns whether this request or an earlier one shows that the connection has outlived the acceptance of `newest`.
    /// Otherwise it counts the request as rejected.
    fn is_proven(&mut self, newest: u64, stream: u64, sequence: i32) -> bool {
        if self.proven_after >= newest {
            return true;
        }
        if self.rejected.len() >= STREAMS_MAX && !self.rejected.contains_key(&stream) {
            // The remembered streams may have ended. Each set gets twice the time, so that one sees a retry.
            self.overflows += 1;
            if self.overflows.is_power_of_two() {
                self.rejected.clear();
            }
            return false;
        }
        let (first, count) = self.rejected.entry(stream).or_insert((sequence, 0));
        let is_retry = *count > 0 && *first == sequence;
        *count += 1;
        // A pool may send its retries elsewhere. But no client has more batches in flight than a partition retains.
        let is_proven = is_retry || *count > BATCHES_RETAINED;
        if is_proven {
            *self = Self { proven_after: newest, ..Self::default() };
        }
        is_proven
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn routes_are_bounded_and_keep_an_active_producer() {
        let mut routes = Routes::default();
        routes.raise(0, 9);
        for route in 1..5 * ROUTES_MIN as u64 {
            routes.raise(route, 1);
            if route.is_multiple_of(ROUTES_MIN as u64 - 1) {
                assert_eq!(routes.raise(0, 1), 9);
            }
        }
        assert!(routes.recent.len() + routes.older.len() <= 2 * ROUTES_MIN);
    }

    #[test]
    fn only_a_retry_or_too_many_requests_prove_liveness() {
        let mut liveness = Liveness::default();
        let proven = [0, 1, 0, 1].map(|sequence| liveness.is_proven(2, 7, sequence));
        assert_eq!(proven, [false, false, true, true]);
        let first_proven = (10..).position(|sequence| liveness.is_proven(3, 8, sequence));
        assert_eq!(first_proven, Some(BATCHES_RETAINED));
    }

    #[test]
    fn retries_prove_liveness_with_more_streams_than_are_remembered() {
        let mut liveness = Liveness::default();
        let streams = 0..10 * STREAMS_MAX as u64;
        assert!(!streams.clone().any(|stream| liveness.is_proven(2, stream, 0)));
        assert!(liveness.rejected.len() <= STREAMS_MAX);
        let mut retries = streams.cycle().take(50 * STREAMS_MAX);
        assert!(retries.any(|stream| liveness.is_proven(2, stream, 0)));
    }
}
