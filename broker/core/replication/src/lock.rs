//! The locks of this crate, and their places in the order of [`storage::lock`].

pub(crate) use storage::lock::IoMutex;

/// A mutex whose order is checked if this crate has debug assertions.
pub type Mutex<T, R = rank::Leaf> = storage::lock::Mutex<T, R>;

/// The guard of a [`Mutex`].
pub type MutexGuard<'a, T, R = rank::Leaf> = storage::lock::MutexGuard<'a, T, R>;

/// The ranks 1 to 9 precede all locks of `storage`. The callbacks of a log may take only the others.
pub mod rank {
    storage::lock_ranks! {
        /// A change of the roles of replicas.
        Roles = 1,
        /// The leaders whose logs await a reset.
        PendingResets = 2,
        /// The followers of one leader. The callbacks of a commit may run under it.
        Followers = 3,
        /// The table of the fetchers' inboxes.
        Inboxes = 4,
        /// A queue or a cache that may drop the last reference to a partition, and so to its log.
        Partitions = 5,
        /// The requests that wait for one partition. A new log start offset wakes them under the writer lock.
        Purgatory = 90,
        /// A lock whose holder takes no other.
        Leaf = storage::lock::rank::Leaf::VALUE,
    }
}
