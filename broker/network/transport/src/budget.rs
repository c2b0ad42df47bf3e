//! The memory budget for requests.
//!
//! The budget is `queued.max.request.bytes`, or a part of the memory of the machine or container. Half of it is for
//! the buffers of small requests, so that large ones cannot starve them. The other half, the *capacity*, is reserved
//! for large frames as their bytes arrive. A connection that gets no memory stops reading, so TCP applies backpressure
//! and no request is rejected. A large frame may overcommit the capacity, so that partially received frames cannot
//! deadlock.
//!
//! A client decides how long its partial frames hold memory. Connections therefore use [`MemoryBudget::share_of`],
//! which limits one principal to three quarters of the capacity and to one frame that exceeds it. Several principals can
//! fill the capacity, so that frame guarantees progress: principals get it in turn, and lose it after
//! [`OVERCOMMIT_TIME_MAX`] if another principal is waiting.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use broker_security::context::ConnectionInfo;
use node_common::memory::defaults;
use node_common::sharded::Sharded;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::buffer_permits::{BufferPermit, BufferPermits, WaiterGuard};
use super::per_principal::{PerPrincipal, owner};

/// The bytes per semaphore permit.
pub(super) const UNIT_BYTES: usize = 1024;

/// The minimum budget, below which a node could not accept ordinary requests.
const BUDGET_BYTES_MIN: u64 = 16 << 20;

/// A large frame can reserve this fraction of the free capacity above one half before its bytes arrive. Most frames
/// then get their whole buffer at once, but frames that only announce a size cannot exhaust the capacity.
const FREE_CAPACITY_DIVISOR: usize = 64;

/// The largest ordinary frame, which is twice the default of the producer's `max.request.size`.
const ORDINARY_FRAME_BYTES_MAX: usize = 2 << 20;

/// The numbers of ordinary and of larger frames, from different principals, that may exceed the capacity at a time.
const OVERCOMMITTED_ORDINARY_MAX: usize = 32;
const OVERCOMMITTED_HUGE_MAX: usize = 2;

/// How long a frame may exceed the capacity while another principal waits to do so. It is a third of the default
/// `request.timeout.ms`.
pub const OVERCOMMIT_TIME_MAX: Duration = Duration::from_secs(10);

/// Memory for requests, shared by all connections.
#[derive(Clone, Debug)]
pub struct MemoryBudget {
    buffers: BufferPermits,
    capacity: Arc<Semaphore>,
    capacity_units: u32,
    ordinary_overcommit: Arc<Overcommit>,
    huge_overcommit: Arc<Overcommit>,
    /// The number of connections that are waiting for capacity.
    waiting: Arc<AtomicUsize>,
    /// The part of the capacity that this handle may use.
    share: Arc<Share>,
    shares: Arc<PerPrincipal<Share>>,
    /// See [`MemoryBudget::with_min_part`].
    part_bytes_min: usize,
}

/// The limits of one principal. Its permits are acquired before those of the whole budget, so that the principal's waiting
/// frames queue behind each other and not in front of other principals' frames.
#[derive(Debug)]
struct Share {
    capacity: Arc<Semaphore>,
    overcommit: Arc<Semaphore>,
}

impl Share {
    fn new(capacity_units: u32) -> Self {
        let capacity = Arc::new(Semaphore::new(capacity_units as usize));
        Self { capacity, overcommit: Arc::new(Semaphore::new(1)) }
    }
}

/// The frames of one size class that may exceed the capacity.
#[derive(Debug)]
struct Overcommit {
    frames: Arc<Semaphore>,
    /// The number of principals that wait for `frames`.
    waiting: AtomicUsize,
}

impl Overcommit {
    fn new(frames: usize) -> Self {
        Self { frames: Arc::new(Semaphore::new(frames)), waiting: AtomicUsize::new(0) }
    }

    /// Returns `None` if a semaphore is closed.
    async fn acquire(&self, share: &Share) -> Option<[OwnedSemaphorePermit; 2]> {
        let own = share.overcommit.clone().acquire_owned().await.ok()?;
        let _waiting = WaiterGuard::new(&self.waiting);
        let total = self.frames.clone().acquire_owned().await.ok()?;
        Some([own, total])
    }

    fn is_contended(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0 && self.frames.available_permits() == 0
    }
}

/// Memory reserved for all or part of a large frame. It is released on drop.
#[derive(Debug)]
pub struct Reservation {
    _permits: [OwnedSemaphorePermit; 2],
    /// Keeps the share in use, so that a principal does not get a new one by reconnecting.
    _share: Arc<Share>,
    /// Whether the frame may exceed the capacity, and so needs no further reservations.
    pub is_overcommitted: bool,
}

impl MemoryBudget {
    /// Creates a budget of `bytes`, but at least 16 MiB.
    pub fn new(bytes: u64) -> Self {
        let half = bytes.max(BUDGET_BYTES_MIN) / 2;
        let units = (half / UNIT_BYTES as u64).min(u64::from(u32::MAX >> 3));
        let capacity_units = u32::try_from(units).unwrap_or(u32::MAX >> 3);
        let buffers_max = capacity_units as usize / (SMALL_BUFFER_BYTES / UNIT_BYTES);
        Self {
            buffers: BufferPermits::new(buffers_max, Sharded::default()),
            capacity: Arc::new(Semaphore::new(capacity_units as usize)),
            capacity_units,
            ordinary_overcommit: Arc::new(Overcommit::new(OVERCOMMITTED_ORDINARY_MAX)),
            huge_overcommit: Arc::new(Overcommit::new(OVERCOMMITTED_HUGE_MAX)),
            waiting: Arc::default(),
            share: Arc::new(Share::new(capacity_units)),
            shares: Arc::default(),
            part_bytes_min: 0,
        }
    }

    /// Lets a frame reserve `bytes` before they have arrived. A frame of that size then needs one buffer, which the pool
    /// can reuse, instead of being copied each time that it grows. It suits responses, which the reader has requested.
    #[must_use]
    pub fn with_min_part(self, bytes: usize) -> Self {
        Self { part_bytes_min: bytes, ..self }
    }

    /// Returns a handle to this budget that is limited to the share of the connection's current principal.
    #[must_use]
    pub fn share_of(&self, connection: &ConnectionInfo) -> Self {
        let share = self.shares.get(owner(connection), || Share::new(self.capacity_units / 4 * 3));
        Self { share, buffers: self.buffers.for_connection(), ..self.clone() }
    }

    /// Creates a budget of the default size for this process's memory.
    pub fn from_system_memory() -> Self {
        Self::new(defaults::REQUESTS.bytes() as u64)
    }

    /// Returns the bytes in use.
    pub fn used_bytes(&self) -> usize {
        self.buffers.used() * SMALL_BUFFER_BYTES + self.reserved_bytes()
    }

    /// Returns the bytes of the capacity that are in use.
    pub fn reserved_bytes(&self) -> usize {
        self.capacity_bytes() - self.capacity.available_permits() * UNIT_BYTES
    }

    /// Returns the total bytes available to large frames.
    pub fn capacity_bytes(&self) -> usize {
        self.capacity_units as usize * UNIT_BYTES
    }

    /// Returns whether less than half of the capacity is free.
    pub fn is_low_on_capacity(&self) -> bool {
        self.capacity.available_permits() < self.capacity_units as usize / 2
    }

    /// Returns whether any connection is waiting for memory.
    pub fn has_waiters(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0 || self.buffers.has_waiters()
    }

    /// Waits for a permit for one small buffer. It is released on drop.
    pub async fn buffer(&self) -> BufferPermit {
        self.buffers.acquire().await
    }

    /// Like [`MemoryBudget::buffer`], but returns `None` instead of waiting.
    pub fn try_buffer(&self) -> Option<BufferPermit> {
        self.buffers.try_acquire()
    }

    /// Returns whether less than half of the small buffers are free, in which case idle connections should release
    /// theirs.
    pub fn is_low_on_buffers(&self) -> bool {
        self.buffers.is_low()
    }

    /// Returns how many bytes a frame should reserve next: as many as have arrived, or more if much capacity is free.
    pub fn next_part(&self, arrived: usize, missing: usize) -> usize {
        let free = (self.capacity.available_permits() * UNIT_BYTES)
            .saturating_sub(self.capacity_bytes() / 2);
        missing.min(arrived.max(free / FREE_CAPACITY_DIVISOR).max(self.part_bytes_min))
    }

    /// Returns whether a principal cannot receive a large frame because other principals hold the memory.
    pub fn starves_a_principal(&self) -> bool {
        self.ordinary_overcommit.is_contended() || self.huge_overcommit.is_contended()
    }

    /// Returns whether a frame that has exceeded the capacity from `since` must give way to another principal.
    pub(super) fn must_give_way(&self, frame_bytes: usize, since: Instant) -> bool {
        self.overcommit(frame_bytes).is_contended() && since.elapsed() >= OVERCOMMIT_TIME_MAX
    }

    fn overcommit(&self, frame_bytes: usize) -> &Overcommit {
        if frame_bytes <= ORDINARY_FRAME_BYTES_MAX {
            &self.ordinary_overcommit
        } else {
            &self.huge_overcommit
        }
    }

    /// Waits until `bytes` are available, or until the whole frame of `frame_bytes` may overcommit.
    pub async fn reserve(&self, bytes: usize, frame_bytes: usize) -> Reservation {
        let _waiting = WaiterGuard::new(&self.waiting);
        let capacity = acquire_both(&self.share.capacity, &self.capacity, units(bytes));
        let overcommit = self.overcommit(frame_bytes).acquire(&self.share);
        tokio::select! {
            biased;
            Some(permits) = capacity => self.reservation(permits, false),
            Some(permits) = overcommit => self.reservation(permits, true),
            // The semaphores are never closed.
            else => std::future::pending().await,
        }
    }

    /// Reserves `bytes` if they are available now.
    pub fn try_reserve(&self, bytes: usize) -> Option<Reservation> {
        let share = self.share.capacity.clone().try_acquire_many_owned(units(bytes)).ok()?;
        let total = self.capacity.clone().try_acquire_many_owned(units(bytes)).ok()?;
        Some(self.reservation([share, total], false))
    }

    fn reservation(
        &self,
        permits: [OwnedSemaphorePermit; 2],
        is_overcommitted: bool,
    ) -> Reservation {
        Reservation { _permits: permits, _share: self.share.clone(), is_overcommitted }
    }
}

/// Acquires `count` permits from `share` and then from `total`. Returns `None` if a semaphore is closed.
async fn acquire_both(
    share: &Arc<Semaphore>,
    total: &Arc<Semaphore>,
    count: u32,
) -> Option<[OwnedSemaphorePermit; 2]> {
    let share = share.clone().acquire_many_owned(count).await.ok()?;
    let total = total.clone().acquire_many_owned(count).await.ok()?;
    Some([share, total])
}

/// Returns the number of semaphore permits for `bytes`, rounded up.
pub(super) fn units(bytes: usize) -> u32 {
    u32::try_from(bytes.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX)
}

/// The size of a connection's read buffer, which holds several small requests.
pub const SMALL_BUFFER_BYTES: usize = 128 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether `future` completes on its first poll.
    async fn is_ready<T>(future: impl Future<Output = T>) -> bool {
        tokio::select! {
            biased;
            _ = future => true,
            () = std::future::ready(()) => false,
        }
    }

    #[tokio::test]
    async fn one_frame_overcommits_and_others_wait() {
        let budget = MemoryBudget::new(BUDGET_BYTES_MIN);
        let all = BUDGET_BYTES_MIN as usize / 2;
        let first = budget.reserve(all, all).await;
        assert!(!first.is_overcommitted && budget.try_reserve(1).is_none());
        let overcommit = budget.reserve(100 * all, 100 * all).await;
        assert!(overcommit.is_overcommitted);
        assert!(!is_ready(budget.reserve(1, 1)).await);
        assert!(is_ready(budget.buffer()).await, "small requests have their own budget");
        assert!(!budget.has_waiters(), "no waiter is left");
        let mut waiting = Box::pin(budget.reserve(1, 1));
        assert!(!is_ready(&mut waiting).await && budget.has_waiters());
        drop(waiting);
        drop(overcommit);
        assert!(is_ready(budget.reserve(1, 1)).await);
        drop(first);
        assert_eq!(budget.used_bytes(), 0);
    }

    #[tokio::test]
    async fn huge_frames_of_other_principals_do_not_delay_an_ordinary_frame() {
        let budget = MemoryBudget::new(BUDGET_BYTES_MIN);
        let principal = || MemoryBudget { share: Arc::new(Share::new(1024)), ..budget.clone() };
        let first = principal();
        let second = principal();
        let third = principal();
        let _capacity = budget.try_reserve(budget.capacity_bytes()).unwrap();
        let _huge = (first.reserve(1, 100 << 20).await, second.reserve(1, 100 << 20).await);
        assert!(is_ready(third.reserve(1, 1 << 20)).await);

        let mut own = Box::pin(first.reserve(1, 100 << 20));
        assert!(!is_ready(&mut own).await && !budget.starves_a_principal());
        let mut other = Box::pin(third.reserve(1, 100 << 20));
        assert!(!is_ready(&mut other).await && budget.starves_a_principal());
    }

    #[test]
    fn announced_sizes_do_not_exhaust_capacity() {
        let budget = MemoryBudget::new(BUDGET_BYTES_MIN);
        let announce = |_| budget.try_reserve(budget.next_part(1, 100 << 20)).unwrap();
        let _held: Vec<_> = (0..FREE_CAPACITY_DIVISOR).map(announce).collect();
        assert!(budget.try_reserve(BUDGET_BYTES_MIN as usize / 8).is_some());
    }

    #[test]
    fn reads_system_memory() {
        assert!(MemoryBudget::from_system_memory().capacity_bytes() >= 64 * SMALL_BUFFER_BYTES);
    }

    #[test]
    fn a_minimum_part_covers_a_frame_at_once() {
        let budget = MemoryBudget::new(256 << 20);
        assert_eq!(budget.next_part(1000, 5 << 20), 1 << 20);
        let budget = budget.with_min_part(8 << 20);
        assert_eq!([5, 50].map(|mib| budget.next_part(1000, mib << 20)), [5 << 20, 8 << 20]);
    }
}
