//! Finds the groups whose size an event may have changed, and updates their [charges](crate::group::charges) and their
//! entries among the [subscribers](crate::group::subscribers).

use protocol_codec::coordinator_records::consumer_offsets::Key;

use super::GroupMachine;
use crate::group::charges::Change;
use crate::group::consumer::group::Consumer;
use crate::group::event::{Event, Outcome};
use crate::group::measure;
use crate::group::modern::group::Protocol as _;
use crate::group::record::GroupRecord;
use crate::group::share::group::Share;
use crate::group::streams::group::Streams;
use crate::group::timer::TimerKey;

impl GroupMachine {
    /// The members of a classic group join and leave without a record.
    pub(super) fn mark_event(&mut self, event: &Event) {
        match event {
            Event::Join(_, join) => self.charges.mark(&join.request.group_id, Change::Group),
            Event::Leave(_, request) => self.charges.mark(&request.group_id, Change::Group),
            _ => {}
        }
    }

    /// The members of a classic group also expire without a record.
    pub(super) fn mark_timer(&mut self, timer: &TimerKey) {
        match timer {
            TimerKey::Session { group, .. }
            | TimerKey::Join { group }
            | TimerKey::Sync { group } => {
                self.charges.mark(group, Change::Group);
            }
            TimerKey::Cleanup => self.mark_all_groups(),
            _ => {}
        }
    }

    /// Marks every group to be measured at the end of the event.
    pub(super) fn mark_all_groups(&mut self) {
        for group_id in self.groups.keys() {
            self.charges.mark(group_id, Change::Group);
        }
    }

    /// Ends an event: updates the charges of the marked groups and of those that `out` has records for.
    pub(super) fn update_charges(&mut self, out: Outcome) -> Outcome {
        for record in &out.records {
            match record {
                GroupRecord::Offset { key, .. } => self.charges.mark(&key.group, Change::Offsets),
                GroupRecord::PartitionCount { key, .. } => {
                    self.charges.mark(&key.group, Change::Offsets)
                }
                GroupRecord::Habit { .. } => {}
                GroupRecord::Group { key, .. } => self.charges.mark(&key.group, Change::Group),
                // The charge for the target assignment covers these. Every member writes one in every rebalance, so
                // measuring the group would take quadratic time. The next cleanup releases revoked partitions.
                GroupRecord::Modern {
                    key:
                        Key::ConsumerGroupCurrentMemberAssignment(_)
                        | Key::StreamsGroupCurrentMemberAssignment(_)
                        | Key::ShareGroupCurrentMemberAssignment(_),
                    ..
                } => {}
                GroupRecord::Modern { key, .. } => {
                    let group_id = Consumer::group_of(key).or_else(|| Streams::group_of(key));
                    if let Some(group_id) = group_id.or_else(|| Share::group_of(key)) {
                        self.charges.mark(group_id, Change::Group);
                    }
                }
            }
        }
        while let Some((group_id, change)) = self.charges.pop_marked() {
            let Some(group) = self.groups.get(&group_id) else {
                self.charges.remove(&group_id);
                self.subscribers.remove(&group_id);
                continue;
            };
            if change == Change::Group {
                self.subscribers.update(group);
            }
            let offsets = self.offsets.size(&group_id);
            // The group's own ID does not keep a request frame in memory.
            self.charges.update(group.id(), change, offsets, || measure::of_group(group));
        }
        self.charges.requester = None;
        #[cfg(test)]
        self.check_charges();
        #[cfg(test)]
        self.check_indexes();
        out
    }

    /// Panics unless the indexes by topic equal a scan of all groups.
    #[cfg(test)]
    fn check_indexes(&self) {
        let mut scanned = crate::group::subscribers::Subscribers::default();
        self.groups.values().for_each(|group| scanned.update(group));
        assert_eq!(self.subscribers, scanned);
        self.offsets.check_index();
    }

    /// Panics unless every group, and nothing else, is charged with its current size.
    #[cfg(test)]
    fn check_charges(&self) {
        use crate::runtime::budget::Size;

        assert!(self.charges.charged().map(|(id, ..)| id).eq(self.groups.keys()));
        for ((id, total, assignment), group) in self.charges.charged().zip(self.groups.values()) {
            let offsets = self.offsets.size(id);
            assert_eq!(offsets, self.offsets.measure(id), "offsets of {id}");
            let size = measure::of_group(group).state + Size::active(assignment) + offsets;
            assert_eq!(total, size, "charges of {id}");
            assert!(group.member_count() > 0 || assignment == 0, "assignment of {id}");
        }
    }
}
