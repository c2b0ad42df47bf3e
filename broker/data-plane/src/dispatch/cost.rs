//! Estimates the memory that a request needs, and charges it before the request is decoded and processed.
//!
//! The cost of a request depends mostly on its number of array elements, which only decoding reveals. The decoder therefore
//! runs with a small element limit first. A request that exceeds it is charged for a higher limit and decoded again.
//! Ordinary requests are decoded once, cost less than [`UNCHARGED_BYTES`] and never touch the budget.
//!
//! `tests/tests/it/hostile/budget.rs` checks the estimates against the broker's peak memory.

use std::any::Any;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::time::Duration;

use broker_coordinator::share::session::SessionMember;
use broker_security::context::{ListenerKind, RequestContext};
use broker_security::{Operation, Resource};
use broker_transport::budget::Reservation;
use broker_transport::processing::{Charge, Demand};
use protocol_codec::messages;
use protocol_codec::wire::{DecodeError, MAX_ELEMENTS, Reader, allocation_limit};

use super::{RequestBody, decode, has_broker_client_id};
use crate::broker::Broker;
use crate::handlers::{metadata, offset_fetch};
use crate::response::{CompletedRequest, Fault};

/// A request that costs at most this much is not charged. Like the socket buffers, it is part of a connection's cost.
const UNCHARGED_BYTES: usize = 128 << 10;

/// The element limit of the first attempt to decode a request, which is not charged.
const UNCHARGED_ELEMENTS: usize = 1024;

/// The factor by which the element limit grows from one attempt to the next.
const ELEMENT_LIMIT_GROWTH: usize = 32;

/// The size of the largest decoded array element, doubled because a growing array is copied.
const DECODED_ELEMENT_BYTES: usize = 512;

/// The memory for describing one partition, and for describing one topic without its partitions.
const PARTITION_BYTES: usize = 320;
const TOPIC_BYTES: usize = 1024;

/// The memory for describing all configs of one topic or group.
const CONFIGS_BYTES: usize = 32 << 10;

/// The memory for one partition of a share session: its ID, its result and its part of the response.
const SHARE_PARTITION_BYTES: usize = 512;

/// How long a queued request may keep its frame while other connections wait for memory to read theirs.
const QUEUE_GRACE: Duration = Duration::from_secs(5);

/// How the memory that an API needs depends on the request. This is a column of the API table.
#[derive(Clone, Copy, Debug)]
pub struct Cost {
    /// Bytes per array element of the request, including its part of the response.
    element_bytes: usize,
    /// How often a string or byte field of the request is copied.
    copies: usize,
    /// Whether a string can be copied for each element, as a topic name is into the error message of each partition.
    repeats_strings: bool,
    state: ResponseState,
    waiting: WhileWaiting,
}

/// The stored state that a response copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ResponseState {
    None,
    /// All partitions of the cluster, or only those of the topics that a Metadata request names.
    Partitions,
    /// The configs of each named resource.
    Configs,
    /// State of unknown size, such as groups or ACLs. See [`Demand::is_listing`].
    Listing,
    /// The partitions of the request's fetch session.
    FetchSession,
    /// The partitions of the request's share session.
    ShareSession,
}

/// The treatment of the charge while the handler waits.
#[derive(Clone, Copy, Debug)]
enum WhileWaiting {
    Keep,
    /// The handler has moved the request into the coordinator, and may wait for minutes.
    Release,
    /// The handler holds only its response. The charge moves to the budget for unsent responses if that has capacity,
    /// so that slow followers do not delay other requests.
    Transfer,
}

impl Cost {
    /// The cost of an API whose response size depends only on the request.
    pub const DEFAULT: Self = Self {
        element_bytes: 1024,
        copies: 4,
        repeats_strings: true,
        state: ResponseState::None,
        waiting: WhileWaiting::Keep,
    };
    /// Records are not copied. Decompression has its own limits; see `handlers/produce/check.rs`.
    pub const PRODUCE: Self =
        Self { element_bytes: 512, copies: 0, waiting: WhileWaiting::Transfer, ..Self::DEFAULT };
    /// The budget for the frames of unauthenticated clients limits these requests.
    pub const SASL: Self = Self { copies: 0, ..Self::DEFAULT };
    /// JoinGroup and SyncGroup, which wait for the other members of the group.
    pub const REBALANCE: Self = Self { waiting: WhileWaiting::Release, ..Self::DEFAULT };
    /// Fetch and ShareFetch, which process the partitions of their session and keep them even if the session ends.
    pub const FETCH: Self = Self { state: ResponseState::FetchSession, ..Self::DEFAULT };
    pub const SHARE_FETCH: Self = Self { state: ResponseState::ShareSession, ..Self::DEFAULT };
    /// An API that describes partitions.
    pub const PARTITIONS: Self = Self { state: ResponseState::Partitions, ..Self::DEFAULT };
    /// An API that returns the configs of each named resource.
    pub const CONFIGS: Self = Self { state: ResponseState::Configs, ..Self::DEFAULT };
    /// A request for thousands of topics can contain one long value, such as a list of throttled replicas.
    pub const ALTER_CONFIGS: Self = Self { repeats_strings: false, ..Self::DEFAULT };
    /// DescribeLag, which can have an element for each committed offset, and returns only a few numbers for it.
    pub const LAG: Self = Self { element_bytes: 256, repeats_strings: false, ..Self::DEFAULT };
    /// OffsetFetch, in which a lag monitor names every partition of the cluster. Its response has no error messages.
    pub const OFFSETS: Self = Self { element_bytes: 512, repeats_strings: false, ..Self::LISTING };
    /// An API that returns stored state of unknown size.
    pub const LISTING: Self = Self { state: ResponseState::Listing, ..Self::DEFAULT };

    /// Returns the cost of the request that `reader` has decoded, without the stored state.
    fn of_contents(&self, reader: &Reader) -> usize {
        let repeated = if self.repeats_strings { reader.longest_string() } else { 0 };
        let element_bytes = self.element_bytes + self.copies * repeated;
        reader.elements_read() * element_bytes + self.copies * reader.position()
    }

    /// Returns the cost of the stored state that the response copies.
    fn of_state(
        &self,
        broker: &Broker,
        context: &RequestContext,
        request: &dyn Any,
        reader: &Reader,
    ) -> usize {
        match self.state {
            ResponseState::None | ResponseState::Listing => 0,
            ResponseState::FetchSession if !broker.fetch_sessions().may_have_large_sessions() => 0,
            ResponseState::FetchSession | ResponseState::ShareSession => {
                session_cost(broker, context, request).unwrap_or(0)
            }
            ResponseState::Partitions => {
                let image = broker.image();
                let all = image.topics.partition_count() * PARTITION_BYTES
                    + image.topics.len() * TOPIC_BYTES;
                let named =
                    request.downcast_ref::<messages::metadata::Request>().and_then(|request| {
                        metadata::named_partitions(&image, request, context.api_version)
                    });
                named.map_or(all, |count| all.min(count.saturating_mul(PARTITION_BYTES)))
            }
            ResponseState::Configs => reader.elements_read() * CONFIGS_BYTES,
        }
    }
}

/// Returns the cost of the session that a Fetch or ShareFetch request continues, or `None` if it continues none.
#[inline(never)]
fn session_cost(broker: &Broker, context: &RequestContext, request: &dyn Any) -> Option<usize> {
    let owner = context.connection.principal();
    let now_ms = broker.clock().monotonic_ms();
    if let Some(fetch) = request.downcast_ref::<messages::fetch::Request>() {
        // The estimate allows as much for the results as for the session itself.
        let cost = || 2 * broker.fetch_sessions().session_bytes(owner, fetch.session_id, now_ms);
        return (fetch.session_epoch > 0).then(cost);
    }
    let fetch = request.downcast_ref::<messages::share_fetch::Request>()?;
    let member = SessionMember { group: fetch.group_id.clone()?, id: fetch.member_id.clone()? };
    let partitions = broker.shares().sessions().partition_count(owner, &member, now_ms);
    (fetch.share_session_epoch > 0).then_some(partitions * SHARE_PARTITION_BYTES)
}

/// The memory that a request holds while its handler runs.
#[derive(Debug, Default)]
pub struct Admission {
    charge: Option<Charge>,
    bytes: usize,
    transferred: Option<Reservation>,
}

impl Admission {
    /// Runs the handler of the request.
    pub fn run<F: Future>(
        &mut self,
        broker: &Broker,
        cost: &Cost,
        mut handler: Pin<&mut F>,
    ) -> impl Future<Output = F::Output> {
        poll_fn(move |cx| {
            let poll = handler.as_mut().poll(cx);
            if poll.is_pending() && self.charge.is_some() {
                self.start_waiting(broker, cost);
            }
            poll
        })
    }

    fn start_waiting(&mut self, broker: &Broker, cost: &Cost) {
        let responses = &broker.net().response_budget;
        match cost.waiting {
            WhileWaiting::Release => self.charge = None,
            WhileWaiting::Transfer if !responses.is_low_on_capacity() => {
                self.transferred = responses.try_reserve(self.bytes);
                self.charge.take_if(|_| self.transferred.is_some());
            }
            WhileWaiting::Keep | WhileWaiting::Transfer => {}
        }
    }

    /// Passes the charge on to the encoded response.
    pub fn finish(self, completed: CompletedRequest) -> CompletedRequest {
        CompletedRequest { charge: self.charge, ..completed }
    }
}

/// Decodes `body` into `request` and charges its cost. Waits if the budget is exhausted.
///
/// # Errors
/// Returns [`Fault::Decode`] for a malformed request, [`Fault::TooExpensive`] if the request exceeds the limit for one
/// request, and [`Fault::Overloaded`] if it had to leave the queue.
pub async fn admit(
    broker: &Broker,
    context: &RequestContext,
    cost: &Cost,
    body: Reader,
    request: &mut dyn RequestBody,
) -> Result<Admission, Fault> {
    let mut attempt =
        DecodeAttempt { elements: UNCHARGED_ELEMENTS, final_bytes: None, charge: None };
    loop {
        let mut reader = body.clone().with_element_limit(attempt.elements);
        let demand = match decode(context, &mut reader, request) {
            Ok(()) => match attempt.decoded(broker, context, cost, &*request, &reader)? {
                Ok(admission) => return Ok(admission),
                Err(demand) => demand,
            },
            Err(fault) => attempt.failed(fault, &body)?,
        };
        // A queued request must hold only its frame.
        request.clear();
        attempt.charge = Box::pin(wait(broker, context, demand, body.remaining())).await?;
    }
}

/// One attempt to decode a request.
struct DecodeAttempt {
    elements: usize,
    /// The size of the charge, if it covers the whole cost of the request and not only the decoding.
    final_bytes: Option<usize>,
    charge: Option<Charge>,
}

impl DecodeAttempt {
    /// Admits the request that `reader` has decoded, or returns the demand that it has to wait for.
    fn decoded(
        &mut self,
        broker: &Broker,
        context: &RequestContext,
        cost: &Cost,
        request: &dyn Any,
        reader: &Reader,
    ) -> Result<Result<Admission, Demand>, Fault> {
        let contents = cost.of_contents(reader);
        let version = context.api_version;
        let bytes = contents + cost.of_state(broker, context, request, reader);
        // Every consumer sends a small OffsetFetch after a rebalance. It can wait for replication, so a few of them would
        // otherwise occupy all listing permits.
        let is_listing = cost.state == ResponseState::Listing
            && (bytes > UNCHARGED_BYTES
                || request
                    .downcast_ref::<messages::offset_fetch::Request>()
                    .is_none_or(|request| offset_fetch::requests_all_offsets(request, version)));
        // Another connection can enlarge the session while this request is queued.
        let covers = |charged: usize| {
            bytes <= charged
                || !matches!(cost.state, ResponseState::FetchSession | ResponseState::ShareSession)
        };
        let charge = self.charge.take().filter(|_| self.final_bytes.is_some_and(covers));
        if charge.is_some() {
            return Ok(Ok(Admission { charge, bytes, transferred: None }));
        }
        if (bytes <= UNCHARGED_BYTES && !is_listing) || is_from_node(broker, context) {
            return Ok(Ok(Admission::default()));
        }
        let budget = &broker.net().processing;
        let limit = budget.request_limit();
        if contents > limit {
            budget.count_rejection();
            return Err(Fault::TooExpensive { api: context.api_key, bytes: contents, limit });
        }
        self.final_bytes = Some(bytes);
        let demand = Demand { bytes, is_listing };
        let charge = budget.try_charge(&context.connection, demand);
        Ok(charge
            .map(|granted| Admission { charge: Some(granted), bytes, transferred: None })
            .ok_or(demand))
    }

    /// Raises the element limit and returns the cost of decoding with it. Returns any other fault unchanged.
    fn failed(&mut self, fault: Fault, body: &Reader) -> Result<Demand, Fault> {
        let is_limited = matches!(fault, Fault::Decode { error: DecodeError::TooManyElements, .. });
        if !is_limited || self.elements >= MAX_ELEMENTS {
            return Err(fault);
        }
        self.charge = None;
        self.elements *= ELEMENT_LIMIT_GROWTH;
        let bytes = allocation_limit(body.remaining()).min(self.elements * DECODED_ELEMENT_BYTES);
        Ok(Demand { bytes, is_listing: false })
    }
}

/// Waits for a charge. Returns `None` at once for a request from another node.
async fn wait(
    broker: &Broker,
    context: &RequestContext,
    demand: Demand,
    frame_bytes: usize,
) -> Result<Option<Charge>, Fault> {
    if is_from_node(broker, context) {
        return Ok(None);
    }
    let net = broker.net();
    // A later Produce request of the connection must not overtake this one.
    let _order = context.connection.hold();
    let mut charge = pin!(net.processing.charge(&context.connection, demand));
    loop {
        if let Ok(charge) = tokio::time::timeout(QUEUE_GRACE, &mut charge).await {
            return Ok(Some(charge));
        }
        // Queued frames could otherwise fill the input budget, which other principals and nodes need too.
        if frame_bytes > UNCHARGED_BYTES / 2 && net.budget.has_waiters() {
            net.processing.count_rejection();
            return Err(Fault::Overloaded { api: context.api_key });
        }
    }
}

/// Returns whether another node sent the request. Client requests hold their charges while they wait for replication and
/// for the controller, so requests between nodes must never wait for the budget.
pub(super) fn is_from_node(broker: &Broker, context: &RequestContext) -> bool {
    (context.connection.kind == ListenerKind::Controller || has_broker_client_id(context))
        && broker.would_allow(context, Operation::ClusterAction, Resource::Cluster)
}
