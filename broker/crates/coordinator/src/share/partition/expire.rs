//! Releases records whose acquisition lock expired or whose member's session ended, and tracks retry backoffs.

use super::{Reason, Record, SharePartition, State};
use crate::share::runs::Run;

impl SharePartition {
    /// Expires locks and backoffs. Returns whether records may have become available.
    pub fn on_time(&mut self, now_ms: i64) -> bool {
        if self.deadline_ms > now_ms {
            return false;
        }
        let is_over =
            |state: &State| matches!(state, State::Acquired(lock) if lock.until_ms <= now_ms);
        for run in self.all_that(is_over) {
            self.free(&run);
        }
        self.deadline_ms = self.soonest(now_ms);
        self.move_start();
        true
    }

    /// Releases all records of a member. Returns whether it had any.
    pub fn release(&mut self, member: &str) -> bool {
        let its_own = self.all_that(|state| state.is_with(member));
        for run in &its_own {
            self.free(run);
        }
        self.move_start();
        !its_own.is_empty()
    }

    /// Returns the ranges in a retry backoff with its end time. Kafka's record format cannot store this.
    pub fn pauses(&self, now_ms: i64) -> Vec<Run<i64>> {
        let pauses =
            self.records.iter().filter_map(|Run { first, last, value }| match value.state {
                State::Available { from_ms } if from_ms > now_ms => {
                    Some(Run { first, last, value: from_ms })
                }
                _ => None,
            });
        pauses.collect()
    }

    /// Restores the backoffs of an earlier instance. After an offset reset, no range matches them.
    pub fn resume(&mut self, pauses: &[Run<i64>]) {
        for &Run { first, last, value: from_ms } in pauses {
            for run in
                self.rows(first, last).into_iter().filter(|run| run.value.state == State::FREE)
            {
                let state = State::Available { from_ms };
                self.records.set(run.first, run.last, Record { state, ..run.value });
                self.wake_at(from_ms);
            }
        }
    }

    /// Ends a lock without waiting for the state write. If that is lost, the record gets one extra delivery.
    fn free(&mut self, run: &Run<Record>) {
        let deliveries = run.value.deliveries;
        if deliveries < self.settings.deliveries_max {
            return self.put_back(run);
        }
        let state = self.given_up(Reason::Exhausted).into();
        self.note_given_up(run, Reason::Exhausted, self.settings.has_dead_letters);
        self.records.set(run.first, run.last, run.value.with_state(state));
        self.notes.add(run.first, run.last);
    }

    fn put_back(&mut self, run: &Run<Record>) {
        self.records.set(run.first, run.last, Record { state: State::FREE, ..run.value });
        self.notes.add(run.first, run.last);
    }

    fn all_that(&self, is_meant: impl Fn(&State) -> bool) -> Vec<Run<Record>> {
        let rows = self.records.iter().filter(|run| is_meant(&run.value.state));
        rows.map(|Run { first, last, value }| Run { first, last, value: value.clone() }).collect()
    }
}
