//! Limits the readers that wait for the disk of one log directory, because each occupies a thread.
//!
//! Every reader counts itself, and none is ever refused. While the directory is *saturated*, a reader whose bytes are not in
//! the page cache first waits for its turn, without a thread. The limit can be exceeded by the readers that check at once.
//!
//! A turn is not reserved, because a connection whose client has stopped reading does not poll its requests.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::task::{Poll, Waker};

use parking_lot::Mutex;

use super::IoWatch;

/// The readers that saturate a log directory. This is the queue depth of a SATA disk, and the kernel's read-ahead adds
/// further requests.
pub const READERS_MAX: usize = 32;

#[derive(Debug, Default)]
pub(super) struct Readers {
    active: AtomicUsize,
    has_waiters: AtomicBool,
    queue: Mutex<Queue>,
}

/// Has at most one entry per request in flight.
#[derive(Debug, Default)]
struct Queue {
    /// The readers that have not been woken, by ticket.
    wakers: BTreeMap<u64, Waker>,
    tickets: u64,
}

/// Counts a reader until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct ActiveRead<'a>(&'a IoWatch);

/// A place in the queue. It wakes the next reader when it is dropped, because its own may not read after all.
struct Waiter<'a> {
    watch: &'a IoWatch,
    ticket: u64,
}

impl IoWatch {
    /// Counts a read that may have to wait for the disk.
    #[inline]
    pub fn start_read(&self) -> ActiveRead<'_> {
        self.readers.active.fetch_add(1, SeqCst);
        ActiveRead(self)
    }

    /// Returns the number of reads that have started and not ended.
    #[inline]
    pub fn active_reads(&self) -> usize {
        self.readers.active.load(SeqCst)
    }

    /// Returns whether a cold read must call [`IoWatch::wait_for_turn`]. The readers of a hung directory do not wait,
    /// so that they get an error and can go to another replica.
    #[inline]
    pub fn is_saturated(&self) -> bool {
        self.active_reads() >= READERS_MAX && !self.is_hung()
    }

    /// Waits until the directory is not saturated. Readers are woken in the order of their arrival.
    pub async fn wait_for_turn(&self) {
        let ticket = {
            let mut queue = self.readers.queue.lock();
            queue.tickets += 1;
            queue.tickets
        };
        let _waiter = Waiter { watch: self, ticket };
        poll_fn(|cx| {
            let mut queue = self.readers.queue.lock();
            queue.wakers.insert(ticket, cx.waker().clone());
            // Either a read that ends sees this flag, or the next line sees its end.
            self.readers.has_waiters.store(true, SeqCst);
            if self.is_saturated() { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
    }

    /// Wakes the oldest waiter if it may read. Wakes all if no read is left whose end would wake the others.
    #[cold]
    pub(super) fn wake_readers(&self) {
        let mut queue = self.readers.queue.lock();
        let woken = if self.active_reads() == 0 || self.is_hung() {
            std::mem::take(&mut queue.wakers)
        } else if self.is_saturated() {
            BTreeMap::new()
        } else {
            BTreeMap::from_iter(queue.wakers.pop_first())
        };
        self.readers.has_waiters.store(!queue.wakers.is_empty(), SeqCst);
        drop(queue);
        woken.into_values().for_each(Waker::wake);
    }
}

impl Drop for ActiveRead<'_> {
    #[inline]
    fn drop(&mut self) {
        self.0.readers.active.fetch_sub(1, SeqCst);
        if self.0.readers.has_waiters.load(SeqCst) {
            self.0.wake_readers();
        }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.watch.readers.queue.lock().wakers.remove(&self.ticket);
        self.watch.wake_readers();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::sync::Arc;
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
            let mut reader = Self(Box::pin(watch.wait_for_turn()), Arc::default());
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

    fn saturate(watch: &IoWatch) -> Vec<ActiveRead<'_>> {
        (0..READERS_MAX).map(|_| watch.start_read()).collect()
    }

    #[test]
    fn a_reader_that_is_overtaken_keeps_its_place() {
        let watch = IoWatch::default();
        let mut reads = saturate(&watch);
        let [mut first, mut second] = [(); 2].map(|()| Reader::waiting_for(&watch));
        drop(watch.start_read());
        assert!(!first.is_woken(), "a cached read frees no turn");
        reads.pop();
        reads.push(watch.start_read());
        assert!(first.is_woken() && !first.has_turn());
        reads.pop();
        assert!(first.is_woken() && !second.is_woken());
        assert!(first.has_turn());
        reads.push(watch.start_read());
        assert!(!second.has_turn());
    }

    #[test]
    fn readers_that_leave_or_are_never_polled_block_no_other() {
        let watch = IoWatch::default();
        let mut reads = saturate(&watch);
        let cancelled = Reader::waiting_for(&watch);
        let stuck: Vec<_> = (0..2 * READERS_MAX).map(|_| Reader::waiting_for(&watch)).collect();
        let mut last = Reader::waiting_for(&watch);
        reads.pop();
        drop(cancelled);
        assert!(stuck[0].is_woken() && !stuck[1].is_woken());
        reads.clear();
        assert!(last.is_woken() && last.has_turn());
    }

    #[test]
    fn a_hang_ends_the_wait() {
        let watch = IoWatch::default();
        let _reads = saturate(&watch);
        let mut readers = [(); 2].map(|()| Reader::waiting_for(&watch));
        watch.while_hung(|| assert!(readers.iter_mut().all(|it| it.is_woken() && it.has_turn())));
    }
}
