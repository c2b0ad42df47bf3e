//! Limits the readers and the writers that wait for the disk of one log directory, because each occupies a thread.
//!
//! Every caller counts itself, and none is ever refused. While a [`Gate`] is *saturated*, a request that would have to wait
//! for the disk first waits there, without a thread. The limit can be exceeded by the callers that check at the same time.
//!
//! No place is reserved for a woken request, because a connection whose client has stopped reading does not poll it.
//!
//! Invariant: a request waits only while a call is active, whose end wakes it or an older one.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::mem;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::task::{Poll, Waker};

use parking_lot::Mutex;

use super::IoWatch;

/// The calls that saturate a gate. This is the queue depth of a SATA disk, and the kernel's read-ahead adds further requests.
pub const ACTIVE_MAX: usize = 32;

/// The limit for a new request while others wait. Busy connections could otherwise take every place that becomes free.
const OVERTAKING_MAX: usize = ACTIVE_MAX / 2;

#[derive(Debug, Default)]
pub(super) struct GateState {
    active: AtomicUsize,
    /// The number of waiting requests, including those that have been woken.
    waiters: AtomicUsize,
    queue: Mutex<Queue>,
}

/// Has at most one entry per connection.
#[derive(Debug, Default)]
struct Queue {
    /// The requests that have not been woken, by ticket.
    wakers: BTreeMap<u64, Waker>,
    tickets: u64,
}

/// The admission of the readers or the writers of a log directory.
#[derive(Clone, Copy, Debug)]
pub struct Gate<'a> {
    watch: &'a IoWatch,
    state: &'a GateState,
}

/// Counts a read or an append until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct ActiveCall<'a>(Gate<'a>);

/// A place in the queue. It wakes the next request when it is dropped, because its own may not enter after all.
struct Waiter<'a> {
    gate: Gate<'a>,
    ticket: u64,
}

impl IoWatch {
    /// Returns the gate for reads of records.
    #[inline]
    pub fn readers(&self) -> Gate<'_> {
        Gate { watch: self, state: &self.readers }
    }

    /// Returns the gate for appends, which block while the kernel throttles dirty pages.
    #[inline]
    pub fn writers(&self) -> Gate<'_> {
        Gate { watch: self, state: &self.writers }
    }
}

impl<'a> Gate<'a> {
    /// Counts a call that may have to wait for the disk.
    #[inline]
    pub fn enter(self) -> ActiveCall<'a> {
        self.state.active.fetch_add(1, SeqCst);
        ActiveCall(self)
    }

    /// Returns the number of calls that have entered and not ended.
    #[inline]
    pub fn active(self) -> usize {
        self.state.active.load(SeqCst)
    }

    /// Returns whether a new request must call [`Gate::wait`].
    #[inline]
    pub fn is_saturated(self) -> bool {
        self.has_reached(Self::limit_behind(self.state.waiters.load(SeqCst)))
    }

    #[inline]
    fn limit_behind(waiters: usize) -> usize {
        if waiters == 0 { ACTIVE_MAX } else { OVERTAKING_MAX }
    }

    /// No request waits for a hung directory, so that it gets an error and can go to another replica.
    #[inline]
    fn has_reached(self, limit: usize) -> bool {
        self.active() >= limit && !self.watch.is_hung()
    }

    /// Waits until the caller may enter. Requests are woken in the order of their arrival.
    pub async fn wait(self) {
        // Either a call that ends sees this increment, or the check below sees its end.
        let mut limit = Self::limit_behind(self.state.waiters.fetch_add(1, SeqCst));
        let ticket = {
            let mut queue = self.state.queue.lock();
            queue.tickets += 1;
            queue.tickets
        };
        let _waiter = Waiter { gate: self, ticket };
        poll_fn(|cx| {
            let mut queue = self.state.queue.lock();
            if !self.has_reached(mem::replace(&mut limit, ACTIVE_MAX)) {
                return Poll::Ready(());
            }
            queue.wakers.insert(ticket, cx.waker().clone());
            Poll::Pending
        })
        .await;
    }

    /// Wakes the oldest request if it may enter. Wakes all if no call is left whose end would wake the others.
    #[cold]
    pub(super) fn wake(self) {
        let mut queue = self.state.queue.lock();
        let woken = if !self.has_reached(1) {
            mem::take(&mut queue.wakers)
        } else if self.has_reached(ACTIVE_MAX) {
            BTreeMap::new()
        } else {
            BTreeMap::from_iter(queue.wakers.pop_first())
        };
        drop(queue);
        woken.into_values().for_each(Waker::wake);
    }
}

impl Drop for ActiveCall<'_> {
    #[inline]
    fn drop(&mut self) {
        self.0.state.active.fetch_sub(1, SeqCst);
        if self.0.state.waiters.load(SeqCst) > 0 {
            self.0.wake();
        }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.gate.state.queue.lock().wakers.remove(&self.ticket);
        self.gate.state.waiters.fetch_sub(1, SeqCst);
        self.gate.wake();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::sync::Arc;
    use std::sync::atomic::AtomicBool;
    use std::task::{Context, Wake};

    use super::*;

    #[derive(Default)]
    struct Flag(AtomicBool);

    impl Wake for Flag {
        fn wake(self: Arc<Self>) {
            self.0.store(true, SeqCst);
        }
    }

    struct Reader<'a>(Pin<Box<dyn Future<Output = ()> + 'a>>, Arc<Flag>);

    impl<'a> Reader<'a> {
        fn waiting_for(watch: &'a IoWatch) -> Self {
            let mut reader = Self(Box::pin(watch.readers().wait()), Arc::default());
            assert!(!reader.has_turn());
            reader
        }

        fn has_turn(&mut self) -> bool {
            self.1.0.store(false, SeqCst);
            let waker = Waker::from(Arc::clone(&self.1));
            self.0.as_mut().poll(&mut Context::from_waker(&waker)).is_ready()
        }

        fn is_woken(&self) -> bool {
            self.1.0.load(SeqCst)
        }
    }

    fn saturate(watch: &IoWatch) -> Vec<ActiveCall<'_>> {
        (0..ACTIVE_MAX).map(|_| watch.readers().enter()).collect()
    }

    #[test]
    fn a_reader_that_is_overtaken_keeps_its_place() {
        let watch = IoWatch::default();
        let mut reads = saturate(&watch);
        let [mut first, mut second] = [(); 2].map(|()| Reader::waiting_for(&watch));
        drop(watch.readers().enter());
        assert!(!first.is_woken(), "a cached read frees no turn");
        reads.pop();
        reads.push(watch.readers().enter());
        assert!(first.is_woken() && !first.has_turn());
        reads.pop();
        assert!(first.is_woken() && !second.is_woken());
        assert!(first.has_turn());
        reads.push(watch.readers().enter());
        assert!(!second.has_turn());
    }

    #[test]
    fn readers_that_leave_or_are_never_polled_block_no_other() {
        let watch = IoWatch::default();
        let mut reads = saturate(&watch);
        let cancelled = Reader::waiting_for(&watch);
        let stuck: Vec<_> = (0..2 * ACTIVE_MAX).map(|_| Reader::waiting_for(&watch)).collect();
        let mut last = Reader::waiting_for(&watch);
        reads.pop();
        drop(cancelled);
        assert!(stuck[0].is_woken() && !stuck[1].is_woken());
        reads.clear();
        assert!(last.is_woken() && last.has_turn());
    }

    #[test]
    fn a_reader_that_returns_at_once_queues_behind_the_waiting_one() {
        let watch = IoWatch::default();
        let mut reads = saturate(&watch);
        let mut waiting = Reader::waiting_for(&watch);
        reads.pop();
        assert!(watch.readers().is_saturated() && !watch.writers().is_saturated());
        let mut returning = Reader::waiting_for(&watch);
        assert!(waiting.has_turn());
        assert!(returning.is_woken() && returning.has_turn());
        assert!(!watch.readers().is_saturated());
    }

    #[test]
    fn a_hang_ends_the_wait() {
        let watch = IoWatch::default();
        let _reads = saturate(&watch);
        let mut readers = [(); 2].map(|()| Reader::waiting_for(&watch));
        watch.while_hung(|| assert!(readers.iter_mut().all(|it| it.is_woken() && it.has_turn())));
    }
}
