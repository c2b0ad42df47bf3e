//! Decides how many fetches a follower keeps in flight. This module has no I/O and no clock.
//!
//! The leader needs a waiting fetch for each response. With only one, a batch would wait for the round trip of the previous
//! batch before it starts its own. A busy follower therefore sends spare fetches, and an idle one lets them expire.

use crate::fetch_session::FOLLOWER_FETCHES_MAX;

/// The number of fetches that should wait at the leader.
#[derive(Debug)]
pub(super) struct FetchWindow {
    size: usize,
    size_max: usize,
    /// An acknowledgement waits for an fsync. It will replace the fetch that its records have used.
    awaits_acknowledgement: bool,
}

impl FetchWindow {
    /// Creates the window of a connection. Without `is_pipelined`, there are no spare fetches.
    pub(super) fn new(is_pipelined: bool) -> Self {
        // The last place is for a fetch with changes.
        let size_max = if is_pipelined { FOLLOWER_FETCHES_MAX - 1 } else { 1 };
        Self { size: 1, size_max, awaits_acknowledgement: false }
    }

    /// Records a response, after which `in_flight` fetches remain. It is `empty` if it has no partitions.
    pub(super) fn on_response(&mut self, is_empty: bool, in_flight: usize) {
        let size = if is_empty { in_flight } else { self.size + 1 };
        self.size = size.clamp(1, self.size_max);
    }

    /// Records that appended records can be acknowledged only after an fsync.
    pub(super) fn defer_acknowledgement(&mut self) {
        self.awaits_acknowledgement = true;
    }

    /// Returns whether to send a fetch now, and records that it is sent.
    pub(super) fn admit(&mut self, has_changes: bool, in_flight: usize) -> bool {
        self.awaits_acknowledgement &= !has_changes;
        has_changes || in_flight == 0 || in_flight < self.size && !self.awaits_acknowledgement
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of fetches in flight after all spare ones are sent.
    fn fill(window: &mut FetchWindow, in_flight: usize) -> usize {
        (in_flight..).find(|in_flight| !window.admit(false, *in_flight)).unwrap()
    }

    #[test]
    fn the_window_grows_with_each_response_and_shrinks_when_fetches_expire() {
        let mut window = FetchWindow::new(true);
        let mut in_flight = fill(&mut window, 0);
        let responses = [false, false, false, false, false, true, true, true, true, true];
        let sizes = responses.map(|is_empty| {
            window.on_response(is_empty, in_flight - 1);
            in_flight = fill(&mut window, in_flight - 1);
            in_flight
        });
        assert_eq!(sizes, [2, 3, 4, 5, 5, 4, 3, 2, 1, 1]);
    }

    #[test]
    fn spare_fetches_follow_a_deferred_acknowledgement() {
        let mut window = FetchWindow::new(true);
        (0..3).for_each(|_| window.on_response(false, 0));
        window.defer_acknowledgement();
        assert_eq!(fill(&mut window, 0), 1);
        assert!(window.admit(true, 1));
        assert_eq!(fill(&mut window, 2), 4);
    }

    #[test]
    fn a_lane_that_is_not_pipelined_has_no_spare_fetch() {
        let mut window = FetchWindow::new(false);
        window.on_response(false, 0);
        assert_eq!(fill(&mut window, 0), 1);
    }
}
