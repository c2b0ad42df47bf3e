//! Tests of call tracking and deferred jobs.

use std::sync::Arc;
use std::sync::mpsc::channel;
use std::thread;

use super::*;

#[test]
fn only_a_call_that_outlasts_a_sample_interval_counts_as_stalled() {
    let watch = IoWatch::default();
    for _ in 0..5 {
        assert!(!watch.call(Latency::Short, || watch.sample()), "each call is a new one");
    }
    watch.call(Latency::Short, || {
        assert!(!watch.sample());
        for _ in 0..5 {
            watch.call(Latency::Short, || {});
            assert!(watch.sample(), "other calls that complete do not hide it");
        }
    });
    assert!(!watch.sample());
}

#[test]
fn the_monitor_parks_only_while_no_call_is_in_flight() {
    let watch = Arc::new(IoWatch::default());
    watch.attach_monitor();
    assert!(!watch.call(Latency::Short, || watch.unpark_on_next_call()));
    assert!(watch.unpark_on_next_call());
    let caller = Arc::clone(&watch);
    thread::spawn(move || caller.call(Latency::Short, || {}));
    thread::park();
}

#[test]
fn waiters_return_on_hang_and_jobs_run_before_resume() {
    let watch = Arc::new(IoWatch::default());
    watch.attach_monitor();
    assert_eq!(watch.run_job(|| 7), Some(7));

    let (thaw, frozen) = channel::<()>();
    let (done, order) = channel();
    let monitor = Arc::clone(&watch);
    let first = done.clone();
    let stuck = move || {
        monitor.mark_hung();
        frozen.recv().unwrap();
        first.send(1).unwrap();
    };
    assert_eq!(watch.run_job(stuck), None);
    assert_eq!(watch.run_job(move || done.send(2).unwrap()), None);
    assert!(!watch.try_resume() && watch.is_hung());

    thaw.send(()).unwrap();
    while !watch.try_resume() {
        thread::yield_now();
    }
    assert_eq!(order.try_iter().collect::<Vec<_>>(), [1, 2]);
    assert!(!watch.is_hung());
}
