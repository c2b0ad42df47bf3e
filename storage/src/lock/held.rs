//! The ranks that the current thread holds, and the assertions about them.
//!
//! The state is per thread, so the nodes of a simulation share nothing. It needs no allocation and no destructor.

use std::cell::RefCell;
use std::marker::PhantomData;
use std::panic::Location;
use std::thread;

use super::rank::{GroupCommit, Rank};

/// The latest acquisition of one rank, and the number of its locks that are held.
#[derive(Clone, Copy)]
struct Slot {
    name: &'static str,
    at: &'static Location<'static>,
    count: usize,
}

struct HeldRanks {
    /// One bit for each rank whose count is not zero.
    bits: u128,
    slots: [Slot; u128::BITS as usize],
}

thread_local! {
    static HELD: RefCell<HeldRanks> = const {
        let free = Slot { name: "", at: Location::caller(), count: 0 };
        RefCell::new(HeldRanks { bits: 0, slots: [free; _] })
    };
}

/// Counts one lock of the rank `R` as held by this thread, until it is dropped.
#[derive(Debug)]
pub(crate) struct Held<R: Rank>(PhantomData<R>);

impl<R: Rank> Held<R> {
    #[inline]
    #[track_caller]
    pub(crate) fn new() -> Self {
        if R::IS_CHECKED {
            add(R::VALUE, R::NAME);
        }
        Self(PhantomData)
    }

    /// Asserts that the thread holds only lower ranks.
    #[inline]
    #[track_caller]
    pub(super) fn check() {
        if R::IS_CHECKED {
            check_none_from(R::VALUE, R::NAME);
        }
    }

    /// Like [`Self::check`], but the thread may also hold locks of this rank.
    #[inline]
    #[track_caller]
    pub(super) fn check_again() {
        if R::IS_CHECKED {
            check_none_from(R::VALUE + 1, R::NAME);
        }
    }
}

impl<R: Rank> Drop for Held<R> {
    #[inline]
    fn drop(&mut self) {
        if R::IS_CHECKED {
            remove(R::VALUE);
        }
    }
}

#[track_caller]
fn add(rank: usize, name: &'static str) {
    let at = Location::caller();
    HELD.with_borrow_mut(|held| {
        held.slots[rank] = Slot { name, at, count: held.slots[rank].count + 1 };
        held.bits |= 1 << rank;
    });
}

fn remove(rank: usize) {
    HELD.with_borrow_mut(|held| {
        held.slots[rank].count -= 1;
        if held.slots[rank].count == 0 {
            held.bits &= !(1 << rank);
        }
    });
}

#[track_caller]
fn check_none_from(rank: usize, wanted: &str) {
    let (highest, Slot { name, at, count }) = HELD.with_borrow(|held| {
        let highest = held.bits.checked_ilog2().unwrap_or(0) as usize;
        (highest, held.slots[highest])
    });
    // A second panic would abort the process, and hide the first one.
    assert!(
        count == 0 || highest < rank || thread::panicking(),
        "lock order violated: this thread waits for `{wanted}` at {} while it holds `{name}` from \
         {at}. Take the locks in the order of their ranks in storage/src/lock/rank.rs",
        Location::caller(),
    );
}

/// Asserts that the thread is in no [`GroupCommitScope`](crate::GroupCommitScope). Call it before a wait that may
/// depend on a commit.
#[inline]
#[track_caller]
pub(crate) fn check_outside_scope() {
    if GroupCommit::IS_CHECKED {
        let Slot { at, count, .. } = HELD.with_borrow(|held| held.slots[GroupCommit::VALUE]);
        assert!(
            count == 0 || thread::panicking(),
            "this thread waits inside the `GroupCommitScope` from {at}, which defers its fsyncs. End \
             the scope before the wait"
        );
    }
}
