//! The thread that publishes committed metadata to the rest of the broker.
//!
//! Listeners create and delete logs, resolve host names and apply configs. That work must not delay the raft thread's
//! heartbeats, so the raft thread only queues a [`Publication`]. Publications that arrive while the listener is busy
//! are merged.
//!
//! Invariant: the listener sees an image before readers do, and both see it before the commands that produced it
//! complete.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};

use crate::command::AnyOutcome;
use crate::delta::MetadataDelta;
use crate::error::ControllerError;
use crate::image::{LogPosition, MetadataImage};
use crate::shared::SharedState;
use crate::status::ControllerState;

/// A callback that receives each delta and new image before readers can see the image.
pub type MetadataListener = Box<dyn FnMut(&MetadataDelta, &Arc<MetadataImage>) + Send>;

/// A callback that receives the result of one command.
pub type Reply = Box<dyn FnOnce(Result<AnyOutcome, ControllerError>) + Send>;

/// The output of a node since the previous publication. Its size is bounded by the commands in flight.
#[derive(Default)]
pub struct Publication {
    /// The latest image, if it changed.
    pub image: Option<Arc<MetadataImage>>,
    /// The outcomes to deliver after the image is published.
    pub replies: Vec<(Reply, AnyOutcome)>,
    /// Whether the node has just caught up with the quorum, so that the image is no longer stale.
    pub is_current: bool,
}

impl Publication {
    /// Returns whether there is nothing to publish.
    pub fn is_empty(&self) -> bool {
        self.image.is_none() && self.replies.is_empty() && !self.is_current
    }

    /// Delivers the outcomes to their callers.
    pub fn send_replies(self) {
        for (reply, outcome) in self.replies {
            reply(Ok(outcome));
        }
    }

    fn merge(&mut self, newer: Publication) {
        self.image = newer.image.or(self.image.take());
        self.replies.extend(newer.replies);
        self.is_current |= newer.is_current;
    }
}

impl std::fmt::Debug for Publication {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Publication")
            .field("image", &self.image.as_ref().map(|image| image.last_applied))
            .field("replies", &self.replies.len())
            .field("is_current", &self.is_current)
            .finish()
    }
}

/// Passes publications from the raft thread to the publisher thread.
#[derive(Default)]
struct Mailbox {
    next: Mutex<PendingPublication>,
    filled: Condvar,
}

#[derive(Default)]
struct PendingPublication {
    publication: Publication,
    /// The position of the newest image ever queued.
    newest: LogPosition,
    is_closed: bool,
}

/// A handle through which publications reach the publisher's thread.
#[derive(Clone)]
pub(crate) struct PublicationSender(Arc<Mailbox>);

impl PublicationSender {
    /// Queues `publication`. An image that is older than an earlier one is dropped: after a hang, the raft thread
    /// replays entries that the node has fetched from other voters already.
    pub(crate) fn publish(&self, mut publication: Publication) {
        if publication.is_empty() {
            return;
        }
        let mut next = self.0.next.lock();
        publication.image.take_if(|image| image.last_applied.index < next.newest.index);
        if let Some(image) = &publication.image {
            next.newest = image.last_applied;
        }
        next.publication.merge(publication);
        drop(next);
        self.0.filled.notify_one();
    }
}

/// The handle of the publisher thread. Dropping it waits until everything is published.
pub(crate) struct Publisher {
    mailbox: Arc<Mailbox>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl Publisher {
    pub(crate) fn start(
        listener: MetadataListener,
        shared: Arc<SharedState>,
    ) -> std::io::Result<Self> {
        let mailbox = Arc::new(Mailbox::default());
        let worker = PublisherWorker { listener, shared, published: Arc::default() };
        let worker_mailbox = mailbox.clone();
        let thread = std::thread::Builder::new()
            .name("metadata-publisher".to_owned())
            .spawn(move || worker.run(&worker_mailbox))?;
        Ok(Publisher { mailbox, thread: Some(thread) })
    }

    /// Queues a publication.
    pub(crate) fn publish(&self, publication: Publication) {
        self.publications().publish(publication);
    }

    pub(crate) fn publications(&self) -> PublicationSender {
        PublicationSender(self.mailbox.clone())
    }
}

impl Drop for Publisher {
    fn drop(&mut self) {
        self.mailbox.next.lock().is_closed = true;
        self.mailbox.filled.notify_one();
        if let Some(thread) = self.thread.take() {
            // The thread catches the listener's panics itself.
            let _ended = thread.join();
        }
    }
}

impl Mailbox {
    /// Waits for the next publication. Returns `None` once the mailbox is closed and empty.
    fn take(&self) -> Option<Publication> {
        let mut next = self.next.lock();
        while next.publication.is_empty() && !next.is_closed {
            self.filled.wait(&mut next);
        }
        let publication = std::mem::take(&mut next.publication);
        (!publication.is_empty()).then_some(publication)
    }
}

struct PublisherWorker {
    listener: MetadataListener,
    shared: Arc<SharedState>,
    published: Arc<MetadataImage>,
}

impl PublisherWorker {
    fn run(mut self, mailbox: &Mailbox) {
        while let Some(mut publication) = mailbox.take() {
            if let Some(image) = publication.image.take() {
                self.publish(image);
            }
            if publication.is_current {
                self.shared.set_state(ControllerState::Ready);
            }
            publication.send_replies();
        }
    }

    fn publish(&mut self, image: Arc<MetadataImage>) {
        // A listener that panics must repair its own partial work. Publishing continues.
        let result = catch_unwind(AssertUnwindSafe(|| {
            let delta = MetadataDelta::between(&self.published, &image);
            if !delta.is_empty() {
                (self.listener)(&delta, &image);
            }
        }));
        if let Err(panic) = result {
            let reason = panic_message(&*panic);
            tracing::error!(reason, "The metadata listener panicked");
        }
        self.shared.publish(image.clone());
        self.published = image;
    }
}

/// Returns the message of a panic payload.
pub(crate) fn panic_message(panic: &(dyn std::any::Any + Send)) -> &str {
    panic
        .downcast_ref::<&str>()
        .copied()
        .or_else(|| panic.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("a panic without a message")
}
