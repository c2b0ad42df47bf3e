//! Deterministic interleaving of two threads. A worker pauses before selected file operations or clock reads, and the
//! other thread runs in the meantime. They never run at the same time, so every history is reproducible.

use std::cell::RefCell;
use std::panic::resume_unwind;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

thread_local! {
    static TURNS: RefCell<Option<Turns>> = const { RefCell::new(None) };
}

/// The pause state of the worker thread.
struct Turns {
    stopped: Sender<()>,
    resume: Receiver<usize>,
    /// Number of operations until the next pause.
    left: usize,
}

/// A pause point. Call it before each operation, so that the other thread can run.
pub(super) fn point() {
    TURNS.with_borrow_mut(|turns| {
        let Some(Turns { stopped, resume, left }) = turns else { return };
        if *left > 0 {
            *left -= 1;
            return;
        }
        match stopped.send(()).ok().and_then(|()| resume.recv().ok()) {
            Some(next) => *left = next,
            // No further pause was requested.
            None => *turns = None,
        }
    });
}

/// Runs `work` on its own thread and pauses it after `first` operations. `meanwhile` runs during each pause, and
/// returns the number of operations until the next one, or `None` to stop pausing.
pub(super) fn take_turns<T: Send>(
    first: usize,
    work: impl FnOnce() -> T + Send,
    mut meanwhile: impl FnMut() -> Option<usize>,
) -> T {
    let (stopped, stops) = channel();
    let (next, resume) = channel();
    thread::scope(|scope| {
        let worker = scope.spawn(move || {
            TURNS.set(Some(Turns { stopped, resume, left: first }));
            let done = work();
            TURNS.set(None);
            done
        });
        let mut next = Some(next);
        while stops.recv().is_ok() {
            match (meanwhile(), &next) {
                (Some(count), Some(next)) => next.send(count).unwrap(),
                _ => next = None,
            }
        }
        worker.join().unwrap_or_else(|panic| resume_unwind(panic))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_at_requested_points() {
        let points = parking_lot::Mutex::new(0);
        let work = || {
            for _ in 0..10 {
                point();
                *points.lock() += 1;
            }
            "done"
        };
        let mut seen = Vec::new();
        let mut gaps = vec![None, Some(3), Some(0)];
        let meanwhile = || {
            seen.push(*points.lock());
            gaps.pop().flatten()
        };
        assert_eq!(take_turns(2, work, meanwhile), "done");
        assert_eq!(seen, [2, 3, 7]);
        // Outside `take_turns` a pause point does nothing.
        point();
    }

    #[test]
    fn panic_in_either_thread_stops_both() {
        let other = || std::panic::catch_unwind(|| take_turns(0, point, || panic!("here")));
        assert!(other().is_err());
        let worker = std::panic::catch_unwind(|| take_turns(0, || panic!("there"), || Some(0)));
        assert!(worker.is_err());
    }
}
