//! One timer for the timeouts of all requests of a connection.
//!
//! Tokio keeps the timers of all cores under one lock, and a timeout takes it twice: to start and to cancel. Most requests
//! end long before their timeout, so this timer is never cancelled. It stays set for the earliest deadline that it has
//! seen. When it fires, the requests that still wait set it again.
//!
//! Invariant: while a wait is pending, the timer is set no later than its deadline, or its task has been woken.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep_until, timeout_at};

/// A timer for the first task that waits on it. That task must poll all of its waits whenever it is woken. The waits of
/// other tasks get timers of their own.
#[derive(Debug, Default)]
pub struct SharedTimer(Mutex<Option<(Waker, Pin<Box<Sleep>>)>>);

impl SharedTimer {
    /// Returns the output of `event`, or `None` if `deadline` passes first.
    pub async fn timeout_at<F: Future>(&self, deadline: Instant, event: F) -> Option<F::Output> {
        let mut event = pin!(event);
        let output = poll_fn(|cx| match event.as_mut().poll(cx) {
            Poll::Pending if self.wake_by(deadline, cx) => Poll::Pending,
            Poll::Pending => Poll::Ready(None),
            Poll::Ready(output) => Poll::Ready(Some(output)),
        });
        match output.await {
            None => timeout_at(deadline, event).await.ok(),
            output => output,
        }
    }

    /// Has the task woken no later than `deadline`. Returns `false` if that has passed, or the timer has another task.
    fn wake_by(&self, deadline: Instant, cx: &mut Context<'_>) -> bool {
        let mut timer = self.0.lock();
        let (waker, sleep) =
            timer.get_or_insert_with(|| (cx.waker().clone(), Box::pin(sleep_until(deadline))));
        if !waker.will_wake(cx.waker()) {
            return false;
        }
        if sleep.deadline() <= deadline && sleep.as_mut().poll(cx).is_pending() {
            return true;
        }
        if deadline <= Instant::now() {
            return false;
        }
        sleep.as_mut().reset(deadline);
        sleep.as_mut().poll(cx).is_pending()
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::sync::Arc;
    use std::time::Duration;

    use tokio::task::yield_now;

    use super::*;

    /// Waits for nothing until `seconds` after `start`, and returns the seconds at which the wait has ended.
    async fn expire(timer: &SharedTimer, start: Instant, seconds: u64) -> u64 {
        let deadline = start + Duration::from_secs(seconds);
        assert_eq!(timer.timeout_at(deadline, pending::<()>()).await, None);
        start.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn each_wait_of_a_task_ends_at_its_own_deadline() {
        let timer = SharedTimer::default();
        let start = Instant::now();
        let wait = |seconds| expire(&timer, start, seconds);
        assert_eq!(tokio::join!(wait(20), wait(5), wait(0), wait(10), wait(5)), (20, 5, 0, 10, 5));
    }

    #[tokio::test(start_paused = true)]
    async fn the_deadline_of_a_finished_wait_does_not_end_a_later_one() {
        let timer = SharedTimer::default();
        let start = Instant::now();
        let first = start + Duration::from_secs(5);
        for seconds in [5, 6] {
            let deadline = start + Duration::from_secs(seconds);
            assert_eq!(timer.timeout_at(deadline, yield_now()).await, Some(()));
            assert_eq!(timer.0.lock().as_ref().map(|(_, sleep)| sleep.deadline()), Some(first));
        }
        assert_eq!(expire(&timer, start, 30).await, 30);
    }

    #[tokio::test(start_paused = true)]
    async fn the_waits_of_different_tasks_do_not_take_each_others_wakeups() {
        let timer = Arc::new(SharedTimer::default());
        let start = Instant::now();
        let [first, second] = [5, 10].map(|seconds| {
            let timer = timer.clone();
            tokio::spawn(async move { expire(&timer, start, seconds).await })
        });
        assert_eq!([first.await.unwrap(), second.await.unwrap()], [5, 10]);
    }
}
