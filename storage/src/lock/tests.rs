//! Tests of the assertions. `./test` builds unit tests with debug assertions in every profile.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use super::rank::{Indexes, LogSync, Maintenance, TxnIndex, Writer};
use super::*;
use crate::commit::SyncQueue;
use crate::isolate::isolated;
use crate::with_group_commit;

fn panic_of<T>(work: impl FnOnce() -> T) -> String {
    isolated(work).err().expect("expected a panic").message
}

#[test]
fn an_inversion_panics_without_contention_and_names_both_locks() {
    let aborted = RwLock::<(), TxnIndex>::default();
    let indexes = RwLock::<(), Indexes>::default();
    drop((aborted.write(), indexes.read()));
    let message = panic_of(|| drop((indexes.read(), aborted.read())));
    let file = file!();
    assert!(message.contains(&format!("waits for `TxnIndex` at {file}")), "{message}");
    assert!(message.contains(&format!("holds `Indexes` from {file}")), "{message}");
    // The panic has released the rank.
    drop(aborted.write());
}

#[test]
fn every_way_to_wait_is_checked() {
    let mutex = Mutex::<(), Writer>::default();
    let io = IoMutex::<(), Writer>::default();
    let shared = RwLock::<(), Writer>::default();
    let waits: [&dyn Fn(); 7] = [
        &|| drop(mutex.lock()),
        &|| drop(io.lock()),
        &|| drop(shared.read_another()),
        &|| drop(io.lock_unless(|| false)),
        &|| drop(shared.read()),
        &|| drop(shared.write()),
        &|| drop(lock_shared(&shared)),
    ];
    let leaf = Mutex::<()>::default();
    for wait in waits {
        wait();
        let _leaf = leaf.lock();
        assert!(panic_of(wait).contains("holds `Leaf`"));
    }
    let mut guard = mutex.lock();
    let mut wait = || Condvar::new().wait_for(&mut guard, Duration::ZERO);
    assert!(wait().timed_out());
    let _leaf = leaf.lock();
    assert!(panic_of(wait).contains("holds `Leaf`"));
}

#[test]
fn a_second_lock_of_one_rank_must_be_declared() {
    let [first, second] = [(); 2].map(RwLock::<(), LogSync>::new);
    let held = first.read();
    assert!(panic_of(|| first.read()).contains("holds `LogSync`"));
    assert!(panic_of(|| second.read()).contains("holds `LogSync`"));
    let other = second.read_another();
    drop(held);
    assert!(panic_of(|| first.write()).contains("holds `LogSync`"));
    drop(other);
    drop(first.write());
}

#[test]
fn an_attempt_may_take_a_lower_rank_and_then_holds_it() {
    let maintenance = IoMutex::<(), Maintenance>::default();
    let writer = IoMutex::<(), Writer>::default();
    let held = writer.lock();
    let _maintenance = maintenance.try_lock().unwrap();
    drop(held);
    drop(writer.lock());
    assert!(panic_of(|| maintenance.lock()).contains("holds `Maintenance`"));
}

#[test]
fn the_locks_of_another_thread_do_not_count() {
    let leaf = Mutex::<()>::default();
    let writer = Mutex::<(), Writer>::default();
    let _leaf = leaf.lock();
    thread::scope(|scope| scope.spawn(|| drop(writer.lock())).join().unwrap());
}

#[test]
fn a_thread_may_lock_but_not_wait_inside_a_group_commit_scope() {
    let mutex = Mutex::<()>::default();
    let waits: [&dyn Fn(); 2] = [&|| SyncQueue::new().run_pending(), &|| {
        _ = Condvar::new().wait_for(&mut mutex.lock(), Duration::ZERO)
    }];
    for wait in waits {
        with_group_commit(|| {
            with_group_commit(|| drop(mutex.lock()));
            assert!(panic_of(wait).contains("inside the `GroupCommitScope`"));
        });
        wait();
    }
}

#[test]
fn ranks_take_no_space() {
    assert_eq!(size_of::<IoMutex<u8>>(), size_of::<parking_lot::Mutex<u8>>());
    assert_eq!(size_of::<MutexGuard<'_, u8>>(), size_of::<parking_lot::MutexGuard<'_, u8>>());
}

#[test]
fn a_wait_for_the_mutex_ends_when_the_directory_hangs() {
    let is_marked = AtomicBool::new(false);
    let is_hung = || is_marked.load(Ordering::Acquire);
    let mutex = IoMutex::<()>::default();
    let _held = mutex.lock_unless(is_hung).unwrap();
    thread::scope(|scope| {
        let waiter = scope.spawn(|| mutex.lock_unless(is_hung).is_none());
        is_marked.store(true, Ordering::Release);
        assert!(waiter.join().unwrap());
    });
}
