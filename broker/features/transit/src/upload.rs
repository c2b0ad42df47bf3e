//! Gathers the responses of one tick into objects, and uploads them.

use std::io;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use broker_replication::transport::Recipient;
use broker_tier::Tier;
use bytes::Bytes;
use controller::BoxFuture;
use node_common::blocking;
use node_common::task::spawn;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::{Instant, sleep, timeout};

use crate::REQUEST_TIMEOUT;
use crate::fallback::Fallback;
use crate::garbage::Garbage;
use crate::memory::Memory;
use crate::pointer::{Key, ObjectName, Pointer, TAG_BYTES};
use crate::status::{Route, RouteCounters};

/// How long the first response of a tick waits for those of the other followers.
const GATHER_TIME: Duration = Duration::from_millis(10);

/// The first record of a tick waits for this fraction of the interval, which is enough for a producer to fill its window.
const LEAD_DIVISOR: u32 = 8;

/// An object takes no further response at this size, because larger ones upload no faster in total.
const OBJECT_BYTES: usize = 8 << 20;

/// At the list prices of AWS, a PUT costs as much as this many GETs.
const GETS_PER_PUT: u64 = 12;

pub(crate) struct Uploads {
    tier: Arc<Tier>,
    garbage: Arc<Garbage>,
    memory: Memory,
    /// The latest tick that was scheduled.
    tick: Mutex<Option<Instant>>,
    gathered: Mutex<Vec<Part>>,
    pub(crate) fallback: Fallback,
    pub(crate) counters: RouteCounters,
}

/// An encrypted response that waits for its upload.
struct Part {
    sealed: Vec<u8>,
    key: Key,
    pointer: oneshot::Sender<Result<Pointer, Route>>,
    _memory: OwnedSemaphorePermit,
}

impl Uploads {
    pub(crate) fn new(tier: Arc<Tier>, garbage: Arc<Garbage>, memory: Memory) -> Self {
        let fallback = Fallback::new("upload");
        let counters = RouteCounters::default();
        Self {
            tier,
            garbage,
            memory,
            tick: Mutex::default(),
            gathered: Mutex::default(),
            fallback,
            counters,
        }
    }

    pub(crate) fn interval(&self, recipient: Recipient) -> Option<Duration> {
        let interval = || self.tier.config().replication.transport_interval;
        (self.route(recipient) == Route::Bucket).then(interval)
    }

    /// Ticks follow no fixed schedule. A producer whose acknowledgements arrive just after a tick would otherwise wait for a
    /// whole further interval each time, which halves its throughput.
    pub(crate) fn next_tick(&self) -> Instant {
        let interval = self.tier.config().replication.transport_interval;
        let now = Instant::now();
        let earliest = now + interval / LEAD_DIVISOR;
        let mut tick = self.tick.lock();
        let next = match *tick {
            Some(scheduled) if scheduled > now => scheduled,
            Some(last) => earliest.max(last + interval),
            None => earliest,
        };
        *tick.insert(next)
    }

    /// Returns the route of a response that is large enough for the bucket. Brokers without a rack may be in any zone.
    fn route(&self, recipient: Recipient) -> Route {
        let image = self.tier.image();
        let rack_of = |id| image.brokers.get(id).and_then(|broker| broker.rack.as_ref());
        let rack = rack_of(self.tier.node_id());
        if rack.is_some() && rack == rack_of(recipient.broker_id) {
            Route::SameRack
        } else if recipient.is_urgent {
            Route::Urgent
        } else if !recipient.accepts_pointers {
            Route::FollowerFallback
        } else if self.fallback.is_active() {
            Route::LeaderFallback
        } else {
            Route::Bucket
        }
    }

    pub(crate) fn upload(
        self: Arc<Self>,
        recipient: Recipient,
        len: usize,
        fill: &dyn Fn(&mut [u8]) -> io::Result<()>,
    ) -> BoxFuture<Option<Bytes>> {
        let pending = match self.route(recipient) {
            Route::Bucket => self.gather(len, fill).map_err(|cause| {
                self.fallback.on_failure(cause);
                Route::LeaderFallback
            }),
            direct => Err(direct),
        };
        Box::pin(async move {
            let pointer = async { pending?.await.unwrap_or(Err(Route::LeaderFallback)) }.await;
            self.counters.add(pointer.err().unwrap_or(Route::Bucket), len);
            pointer.ok().map(Pointer::encode)
        })
    }

    /// Reads and encrypts a response, and adds it to the current tick.
    fn gather(
        self: &Arc<Self>,
        len: usize,
        fill: &dyn Fn(&mut [u8]) -> io::Result<()>,
    ) -> Result<oneshot::Receiver<Result<Pointer, Route>>, String> {
        // The object is a second copy.
        let charge = u32::try_from(2 * (len + TAG_BYTES)).unwrap_or(u32::MAX);
        let memory = self.memory.charge(charge)?;
        let mut sealed = vec![0; len + TAG_BYTES];
        sealed.truncate(len);
        let key = blocking::allow(|| fill(&mut sealed).and_then(|()| Key::seal(&mut sealed)));
        let key = key.map_err(|error| format!("cannot prepare a response: {error}"))?;
        let (pointer, receiver) = oneshot::channel();
        let mut gathered = self.gathered.lock();
        if gathered.is_empty() {
            spawn(self.clone().end_tick());
        }
        gathered.push(Part { sealed, key, pointer, _memory: memory });
        Ok(receiver)
    }

    /// Uploads the gathered responses, unless the requests would cost more than the traffic.
    ///
    /// This is decided for each tick. A decision from the recent rate would oscillate, because ticks slow producers down.
    async fn end_tick(self: Arc<Self>) {
        sleep(GATHER_TIME).await;
        let parts = take(&mut *self.gathered.lock());
        let put_bytes = self.tier.config().replication.transport_min_bytes;
        let break_even = put_bytes.saturating_add(put_bytes / GETS_PER_PUT * parts.len() as u64);
        if (total_bytes(&parts) as u64) < break_even {
            return decline(parts, Route::SmallTick);
        }
        let mut object = Vec::new();
        let mut parts = parts.into_iter().peekable();
        while let Some(part) = parts.next() {
            object.push(part);
            if total_bytes(&object) >= OBJECT_BYTES || parts.peek().is_none() {
                spawn(self.clone().store(take(&mut object)));
            }
        }
    }

    async fn store(self: Arc<Self>, parts: Vec<Part>) {
        let object = match self.put(&parts).await {
            Ok(object) => object,
            Err(cause) => {
                self.fallback.on_failure(cause);
                return decline(parts, Route::LeaderFallback);
            }
        };
        self.fallback.on_success();
        let mut position = 0;
        for Part { sealed, key, pointer, .. } in parts {
            // `gather` has charged twice this length as a `u32`.
            let len = sealed.len() as u32;
            let _ = pointer.send(Ok(Pointer { object, position, len, key }));
            position += len;
        }
    }

    async fn put(&self, parts: &[Part]) -> Result<ObjectName, String> {
        self.tier.check_owner().map_err(|error| error.to_string())?;
        let random = getrandom::u64().map_err(|error| format!("cannot name an object: {error}"))?;
        let object = ObjectName { broker_id: self.tier.node_id().0, random };
        let slices: Vec<&[u8]> = parts.iter().map(|part| &part.sealed[..]).collect();
        let bytes = blocking::allow(|| slices.concat());
        let bucket = self.tier.bucket();
        // An upload that times out may still be applied.
        self.garbage.add(object);
        match timeout(REQUEST_TIMEOUT, bucket.put(&object.path(), bytes.into())).await {
            Ok(result) => result.map(|()| object).map_err(|error| error.to_string()),
            Err(_) => Err(format!(
                "a write to {} took more than {REQUEST_TIMEOUT:?}; check that the store is running and in this region",
                bucket.url()
            )),
        }
    }
}

impl std::fmt::Debug for Uploads {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Uploads").field("fallback", &self.fallback).finish_non_exhaustive()
    }
}

fn total_bytes(parts: &[Part]) -> usize {
    parts.iter().map(|part| part.sealed.len()).sum()
}

/// Lets the leader send `parts` itself.
fn decline(parts: Vec<Part>, route: Route) {
    for part in parts {
        let _ = part.pointer.send(Err(route));
    }
}
