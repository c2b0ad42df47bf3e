//! The thread that tells the rest of the broker what the quorum has agreed on.
//!
//! Listeners make and delete logs, look names up and follow settings. None of that may hold up the
//! raft thread, which owes heartbeats to others; so it only leaves a [`Publication`] here and goes
//! on. What comes while a listener is busy is told together afterwards.
//!
//! Invariants: a listener hears of an image before readers can see it, and both before the commands
//! that made it are answered.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};

use crate::command::Outcome;
use crate::delta::MetadataDelta;
use crate::error::ControllerError;
use crate::image::{LogPosition, MetadataImage};
use crate::shared::Shared;
use crate::status::ControllerState;

/// Is told of each new image before anyone can see it. Gets what changed, then the image.
pub type Listener = Box<dyn FnMut(&MetadataDelta, &Arc<MetadataImage>) + Send>;

/// Takes the answer to one command.
pub type Reply = Box<dyn FnOnce(Result<Outcome, ControllerError>) + Send>;

/// What a node has to tell since it was last asked. Commands in flight bound its size.
#[derive(Default)]
pub struct Publication {
    /// The newest image, if there is a newer one.
    pub image: Option<Arc<MetadataImage>>,
    /// Answers that may leave once the image is told.
    pub answers: Vec<(Reply, Outcome)>,
    /// Whether the node has just caught up with the quorum: the image says what the cluster is, and
    /// not only what this node once knew.
    pub is_current: bool,
}

impl Publication {
    /// Whether there is nothing to tell.
    pub fn is_empty(&self) -> bool {
        self.image.is_none() && self.answers.is_empty() && !self.is_current
    }

    /// Sends the answers.
    pub fn answer(self) {
        for (reply, outcome) in self.answers {
            reply(Ok(outcome));
        }
    }

    fn add(&mut self, newer: Publication) {
        self.image = newer.image.or(self.image.take());
        self.answers.extend(newer.answers);
        self.is_current |= newer.is_current;
    }
}

impl std::fmt::Debug for Publication {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Publication")
            .field("image", &self.image.as_ref().map(|image| image.last_applied))
            .field("replies", &self.answers.len())
            .field("is_current", &self.is_current)
            .finish()
    }
}

/// Where the raft thread leaves what is to be told.
#[derive(Default)]
struct Tray {
    next: Mutex<Next>,
    filled: Condvar,
}

#[derive(Default)]
struct Next {
    publication: Publication,
    /// The position of the newest image that was ever left here.
    newest: LogPosition,
    is_last: bool,
}

/// A handle through which publications reach the publisher's thread.
#[derive(Clone)]
pub(crate) struct Publications(Arc<Tray>);

impl Publications {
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
        next.publication.add(publication);
        drop(next);
        self.0.filled.notify_one();
    }
}

/// The running thread. Dropping it waits until everything is told.
pub(crate) struct Publisher {
    tray: Arc<Tray>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl Publisher {
    pub(crate) fn start(listener: Listener, shared: Arc<Shared>) -> std::io::Result<Self> {
        let tray = Arc::new(Tray::default());
        let telling = Telling { listener, shared, told: Arc::default() };
        let taken = tray.clone();
        let thread = std::thread::Builder::new()
            .name("metadata-publisher".to_owned())
            .spawn(move || telling.run(&taken))?;
        Ok(Publisher { tray, thread: Some(thread) })
    }

    /// Has this told soon.
    pub(crate) fn publish(&self, publication: Publication) {
        self.publications().publish(publication);
    }

    pub(crate) fn publications(&self) -> Publications {
        Publications(self.tray.clone())
    }
}

impl Drop for Publisher {
    fn drop(&mut self) {
        self.tray.next.lock().is_last = true;
        self.tray.filled.notify_one();
        if let Some(thread) = self.thread.take() {
            // Its panics are caught where they happen.
            let _ended = thread.join();
        }
    }
}

impl Tray {
    /// Waits for something to tell. `None`: nothing more will come.
    fn take(&self) -> Option<Publication> {
        let mut next = self.next.lock();
        while next.publication.is_empty() && !next.is_last {
            self.filled.wait(&mut next);
        }
        let publication = std::mem::take(&mut next.publication);
        (!publication.is_empty()).then_some(publication)
    }
}

struct Telling {
    listener: Listener,
    shared: Arc<Shared>,
    told: Arc<MetadataImage>,
}

impl Telling {
    fn run(mut self, tray: &Tray) {
        while let Some(mut publication) = tray.take() {
            if let Some(image) = publication.image.take() {
                self.tell(image);
            }
            if publication.is_current {
                self.shared.set_state(ControllerState::Ready);
            }
            publication.answer();
        }
    }

    fn tell(&mut self, image: Arc<MetadataImage>) {
        // What the listener leaves half done is its own to repair; the log goes on.
        let told = catch_unwind(AssertUnwindSafe(|| {
            let delta = MetadataDelta::between(&self.told, &image);
            if !delta.is_empty() {
                (self.listener)(&delta, &image);
            }
        }));
        if let Err(panic) = told {
            let reason = panic_message(&*panic);
            tracing::error!(reason, "The metadata listener panicked");
        }
        self.shared.publish(image.clone());
        self.told = image;
    }
}

/// What a panic said.
pub(crate) fn panic_message(panic: &(dyn std::any::Any + Send)) -> &str {
    panic
        .downcast_ref::<&str>()
        .copied()
        .or_else(|| panic.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("a panic without a message")
}
