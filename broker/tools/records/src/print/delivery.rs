//! Writes formatted records to stdout and tracks how far the reader has got.
//!
//! A slow reader must not block signal handling or the group, so pipes are written without blocking, whole records at a
//! time. A record counts as consumed only once it has been read from the pipe.

mod queue;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::pending;
use std::io::{self, Write as _};
use std::time::Duration;

use protocol_codec::TopicPartition;
use rustix::io::ioctl_fionread;
use tokio::io::Interest;
use tokio::net::unix::pipe;
use tokio::time::{sleep, timeout};

use self::queue::OutputQueue;

/// How long to wait for a slow reader before a rebalance or exit.
pub const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// `head` reads more than it prints, and exits within this time.
const READER_EXIT_TIMEOUT: Duration = Duration::from_millis(200);

/// The interval for polling whether the pipe is empty. There is no event for that.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The standard output of a consumer.
#[derive(Debug)]
pub struct StdoutWriter {
    /// Stdout, if it is a pipe and writes must not block.
    pipe: Option<pipe::Sender>,
    queue: RefCell<OutputQueue>,
}

impl StdoutWriter {
    /// Creates a writer that blocks on a full pipe. The default signal handlers still end the process.
    pub fn blocking() -> Self {
        Self { pipe: None, queue: RefCell::default() }
    }

    /// Creates a writer for commands that handle signals. It still blocks unless stdout is a pipe, and always on
    /// macOS. Needs a runtime.
    pub fn non_blocking() -> Self {
        // Reopen the pipe, because other processes may share the descriptor and expect it to block.
        let path = storage::platform::proc_path("self/fd/1");
        let pipe = path.and_then(|path| pipe::OpenOptions::new().open_sender(path).ok());
        Self { pipe, ..Self::blocking() }
    }

    /// Queues a record. `position` is its partition and the next offset.
    pub(super) fn print(&self, position: (TopicPartition, i64), write: impl FnOnce(&mut Vec<u8>)) {
        self.queue.borrow_mut().print(position, write);
    }

    /// Advances a partition's position without printing anything.
    pub(super) fn skip(&self, position: (TopicPartition, i64)) {
        self.queue.borrow_mut().skip(position);
    }

    /// Returns the number of bytes that are queued but not written.
    pub(super) fn waiting(&self) -> usize {
        self.queue.borrow().waiting().len()
    }

    /// Writes all queued records.
    pub async fn write(&self) -> io::Result<()> {
        match &self.pipe {
            Some(pipe) => self.write_to(pipe).await?,
            None => {
                self.queue.borrow_mut().write_all(|bytes| io::stdout().write_all(bytes))?;
                io::stdout().flush()?;
                // Let other futures run, such as the stop signal.
                tokio::task::yield_now().await;
            }
        }
        // Discard the bookkeeping for consumed records.
        self.consumed();
        Ok(())
    }

    async fn write_to(&self, pipe: &pipe::Sender) -> io::Result<()> {
        while self.waiting() > 0 {
            let written = self.queue.borrow_mut().write_portion(|bytes| pipe.try_write(bytes));
            match written {
                Err(full) if full.kind() == io::ErrorKind::WouldBlock => pipe.writable().await?,
                written => written?,
            }
        }
        Ok(())
    }

    /// Resets the position of each partition.
    pub fn reset(&self, positions: BTreeMap<TopicPartition, i64>) {
        self.queue.borrow_mut().reset(positions);
    }

    /// Discards the unwritten records and returns their number. A partially written record is still completed.
    pub(super) fn discard_unwritten(&self) -> u64 {
        self.queue.borrow_mut().discard_unwritten()
    }

    /// Returns the positions after all queued records that were not discarded.
    pub fn printed(&self) -> BTreeMap<TopicPartition, i64> {
        self.queue.borrow_mut().printed()
    }

    /// Returns the positions after the records that the reader has consumed.
    pub fn consumed(&self) -> BTreeMap<TopicPartition, i64> {
        self.queue.borrow_mut().consumed(self.unread())
    }

    /// Waits until the pipe is empty.
    pub async fn wait_until_drained(&self) {
        while self.unread() > 0 {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Completes the pending output and gives the reader a last chance to consume it.
    pub async fn finish(&self) {
        let last = async {
            self.write().await?;
            self.wait_until_drained().await;
            io::Result::Ok(())
        };
        // Errors can be ignored, because the unread bytes show what was consumed.
        tokio::select! {
            () = self.closed() => {}
            _ = timeout(DRAIN_TIMEOUT, last) => {}
        }
    }

    /// Returns whether the reader closes the pipe shortly after all output was written.
    pub async fn is_reader_gone(&self) -> bool {
        self.pipe.is_some() && timeout(READER_EXIT_TIMEOUT, self.closed()).await.is_ok()
    }

    async fn closed(&self) {
        let Some(pipe) = &self.pipe else { return pending().await };
        // This only fails when the runtime shuts down.
        let _ = pipe.ready(Interest::ERROR).await;
    }

    fn unread(&self) -> usize {
        // FIONREAD always succeeds on a pipe.
        let unread = self.pipe.as_ref().map_or(Ok(0), ioctl_fionread).unwrap_or(0);
        usize::try_from(unread).unwrap_or(usize::MAX)
    }
}
